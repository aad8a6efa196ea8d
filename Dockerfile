# Anabranch's image for people with a builder: `docker build --tag anabranch .`, for more than one architecture
# `docker buildx build --platform linux/amd64,linux/arm64 .`. `make image` makes the same one without a container engine.
#
# The commands write only below their WORKDIR, so that tests/install/test_dockerfile.py can run them without Docker.

FROM node:22-bookworm-slim AS console
WORKDIR /ui
COPY dataplane/api/console/ui .
RUN npm ci --no-audit --no-fund && npm run build

FROM rust:1.95-bookworm AS build
# clang reads RocksDB's headers.
RUN apt-get update \
 && apt-get install --yes --no-install-recommends clang libclang-dev pkg-config ca-certificates python3 tzdata \
 && rm -rf /var/lib/apt/lists/*
WORKDIR /src
COPY . .
COPY --from=console /ui/dist pages
RUN gunzip tools/pgo/anabranch.profdata.gz \
 && ANABRANCH_CONSOLE_PAGES="$PWD/pages" \
    RUSTFLAGS="-Cllvm-args=-no-pgo-warn-mismatch -Cprofile-use=$PWD/tools/pgo/anabranch.profdata" \
      cargo build --release --locked --package anabranch --package anabranch-operator --package anabranch-bench \
 && mkdir -p image/etc image/usr/local/bin image/usr/share \
 && for binary in anabranch anabranch-operator anabranch-bench; do \
      strip --strip-debug -o image/usr/local/bin/$binary target/release/$binary || exit 1; \
    done

COPY --from=console /ui/node_modules node_modules
RUN install -D --mode=644 LICENSE image/usr/share/doc/anabranch/LICENSE \
 && ANABRANCH_CONSOLE_MODULES="$PWD/node_modules" PYTHONPATH=tools \
      python3 -c 'from dist.dependencies import licences; print(licences(), end="")' \
      >image/usr/share/doc/anabranch/THIRD-PARTY-LICENSES

# A base as distroless ones are: the loader and the libraries that the binaries ask for, certificates, time zones, one user.
RUN set -eux; cd image; \
    for library in $(ldd usr/local/bin/* | grep -o '/[^ ]* (0x' | cut -d' ' -f1 | sort -u); do \
      install -D --mode=755 "$(realpath "$library")" ".$library"; \
    done; \
    install -D --mode=644 /etc/ssl/certs/ca-certificates.crt etc/ssl/certs/ca-certificates.crt; \
    cp -a /usr/share/zoneinfo usr/share/; \
    printf 'root:x:0:0:root:/root:/sbin/nologin\nnonroot:x:65532:65532:nonroot:/home/nonroot:/sbin/nologin\n' >etc/passwd; \
    printf 'root:x:0:\nnonroot:x:65532:\n' >etc/group; \
    printf 'passwd: files\ngroup: files\nhosts: files dns\n' >etc/nsswitch.conf; \
    cp /etc/os-release etc/os-release; \
    install -d --mode=1777 tmp; \
    install -d --mode=700 --owner=65532 --group=65532 home/nonroot var/lib/anabranch

FROM scratch
COPY --from=build /src/image /
ENV PATH=/usr/local/bin SSL_CERT_FILE=/etc/ssl/certs/ca-certificates.crt HOME=/home/nonroot
USER 65532:65532
LABEL org.opencontainers.image.title="Anabranch" \
      org.opencontainers.image.description="Kinesis Data Streams for your own Kubernetes cluster" \
      org.opencontainers.image.licenses="Apache-2.0"
ENTRYPOINT ["/usr/local/bin/anabranch"]

# Development tasks. `make` alone lists them.
#
#   make run             build and start Anabranch on this machine
#   make test            the core of the tests, without the parts that passed before with the same inputs
#   make check           format, lints and unit tests
#   .ci/run              `make test`, then the lints, a cluster, and the suites whose subject has changed
#   make nightly         three runs with all suites at full length: RUN=data, cluster or compatibility
#   make release-check   the mutations and the builds from nothing
#   make compare         the CPU time of the working tree beside that of a commit
#   make fix             the only target that writes to the sources
#
# Everything that is built or downloaded goes to one cache, so that a fresh clone compiles nothing again.

SHELL := /bin/bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help
.DELETE_ON_ERROR:
MAKEFLAGS += --no-print-directory

export ANABRANCH_CACHE ?= $(HOME)/.cache/anabranch
export CARGO_TARGET_DIR ?= $(ANABRANCH_CACHE)/target
# `make setup` links Rust and Node.js here if it had to install them.
export PATH := $(ANABRANCH_CACHE)/bin:$(PATH)

# The dev profile rebuilds in seconds, and tune in minutes. What is published is a release build. PROFILE=… on the command line wins.
PROFILE = dev
build release-check bench bench-replicated bench-page bench-pipes bench-tiered bench-fleet image dist: PROFILE = release
compare profile: PROFILE = tune
export ANABRANCH_PROFILE = $(PROFILE)
export ANABRANCH_BIN ?= $(CARGO_TARGET_DIR)/$(if $(filter dev,$(PROFILE)),debug,$(PROFILE))/anabranch
# BINARIES=FOLDER measures the binaries in that folder, and builds nothing.
ifdef BINARIES
bench bench-replicated bench-tiered bench-fleet: ANABRANCH_BIN = $(abspath $(BINARIES))/anabranch
endif

.PHONY: help
help: ## Show this list
	@awk -F ':.*## ' '/^[a-z0-9-]+:.*## / { printf "  make %-16s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

.PHONY: setup
setup: ## Install what a build needs (Debian packages, Rust, Node.js; says so first)
	@tools/setup/packages.sh build
	@tools/setup/toolchain.sh >/dev/null

# cargo with the RocksDB and the toolchain of the cache.
CARGO = tools/setup/cargo.sh

# With the profile of the target that needs them.
.PHONY: binaries
binaries: setup
	@tools/setup/build.sh $(PROFILE)
	@echo "built $(ANABRANCH_BIN) with the $(PROFILE) profile"

.PHONY: build
build: binaries ## Build the binaries with the release profile and a static RocksDB

.PHONY: dev
dev: binaries ## Build the binaries with the dev profile, as the tests use them

.PHONY: run
run: setup ## Build with the dev profile, start on 127.0.0.1:4567, print what to type next (PROFILE=release)
	@[ -e "$(ANABRANCH_BIN)" ] || echo "setup: compiling Anabranch, once; README.md says how long this takes"
	@tools/setup/build.sh $(PROFILE) anabranch
	@tools/setup/run.sh

# tests/runner/parts.py lists the parts of check, test, nightly and release-check.
.PHONY: check
check: setup ## Format, lints, module boundaries and unit tests
	@tests/run check

.PHONY: test
test: setup ## The core of the tests, or whole parts: PART="api durability", ONLY=TEST, FORCE=1 to skip nothing
	@tests/run $(PART)

.PHONY: nightly
nightly: setup ## All suites at full length, or one of three runs: RUN=data, cluster or compatibility; continues an interrupted run
	@tests/run --nightly$(if $(RUN),-$(RUN)) $(PART)

.PHONY: release-check
release-check: setup ## Mutations and the builds from nothing; continues an interrupted run
	@tests/run --release-check $(PART)

.PHONY: demo
demo: binaries ## Send a year of flights through a stream during reshards and check every record
	@tests/demo/demo.sh

.PHONY: demo-cluster
demo-cluster: binaries ## Watch a pool in three zones grow, lose a zone and shrink, and check every record (root)
	@tests/demo/cluster.sh

.PHONY: example
example: binaries ## Run a whole application behind a stream: NAME=cards, clicks, logs, sentiment or weather
	@tools/setup/packages.sh pipes
	@[ "$(NAME)" != logs ] || tools/setup/packages.sh java
	@cd tests && "$$(../tools/setup/python.sh requirements.txt)/bin/python" -m examples $(NAME)

.PHONY: sim
sim: setup ## Simulate clusters with faults, one for each seed: SEEDS=1..1000
	@tests/simulation/run $(or $(SEEDS),1..1000)

.PHONY: mutations
mutations: setup ## Break the code on purpose, a patch at a time, and show which test notices (NAMES="a b" for some)
	@tools/setup/packages.sh test
	@tests/mutations/run $(NAMES)

.PHONY: e2e
e2e: binaries ## Test Anabranch on a new Kubernetes cluster, or on that of KUBECONFIG=FILE
	@cd tests && CARGO_TARGET_DIR="$(CARGO_TARGET_DIR)" "$$(../tools/setup/python.sh requirements.txt)/bin/python" -m pytest e2e

.PHONY: chaos
chaos: binaries ## Inject every fault under load on a real cluster and check what clients saw (root; ARGS="--rounds 20 --seed 1")
	@tools/setup/packages.sh cluster
	@cd tests && python3 -m cluster build && "$$(../tools/setup/python.sh requirements.txt)/bin/python" -m e2e.chaos $(ARGS)

.PHONY: bench
bench: $(if $(BINARIES),,binaries) ## Compare all servers of this API on this machine (ARGS=--full for the long run)
	@tests/bench/run $(ARGS)

.PHONY: bench-replicated
bench-replicated: $(if $(BINARIES),,binaries) ## Compare three replicas with one, NATS JetStream and Kafka on this machine (root; ARGS="--only nats,kafka")
	@tools/setup/packages.sh cluster
	@cd tests && python3 -m cluster build && "$$(../tools/setup/python.sh requirements.txt)/bin/python" -m bench.replicated $(ARGS)

.PHONY: compare
compare: binaries ## Compare the CPU time for a record with that of COMMIT, in turns on one cluster (root; ARGS="--shards 800 --keep")
	@tools/setup/packages.sh cluster
	@cd tests && python3 -m cluster build && "$$(../tools/setup/python.sh requirements.txt)/bin/python" -m bench.paired $(COMMIT) $(ARGS)

.PHONY: counts
counts: ## Count the instructions and allocations for a log entry on three replicas (ARGS="--shards 80 --record-bytes 100")
	@tools/setup/packages.sh counts
	@tests/counts/run $(ARGS)

.PHONY: profile
profile: ## Record where the gateway and the shard pods of a kept cluster spend their CPU time (root)
	@tools/setup/packages.sh perf
	@cd tests && "$$(../tools/setup/python.sh requirements.txt)/bin/python" -m bench.perf $(ARGS)

PAGE_REPORTS = target/bench/page
PAGE_FLAGS = --seconds 3 --out $(CURDIR)/$(PAGE_REPORTS) $(ARGS)

.PHONY: bench-page
bench-page: ## Measure, and write the performance page and the figures that other pages quote (root; REPORTS="FILE…" only writes)
ifndef REPORTS
	@rm -rf $(PAGE_REPORTS)
	@$(MAKE) bench ARGS="--only anabranch,ferro,kafka,shards,put-record,get-records,subscribe,resources,cold-backlog $(PAGE_FLAGS)"
	@$(MAKE) bench-replicated ARGS="--only put-record,shards,paced,fan-out,backlog,zones,ordinary-day,cold-backlog,consumers,failover $(PAGE_FLAGS)"
endif
	@PYTHONPATH=tests "$$(tools/setup/python.sh tests/bench/requirements.txt)/bin/python" -m bench.page \
		$(or $(REPORTS),$(PAGE_REPORTS)/*.json)

.PHONY: pgo
pgo: setup ## Record the profile data that guides release builds (root, micromamba)
	@tools/pgo/run $(BINARIES)

.PHONY: bench-pipes
bench-pipes: binaries ## Compare pipes with applications that use the Kinesis Client Library (ARGS="--only postgres")
	@tools/setup/packages.sh pipes
	@tools/setup/packages.sh java
	@cd tests && "$$(../tools/setup/python.sh requirements.txt)/bin/python" -m bench.pipes $(ARGS)

.PHONY: bench-tiered
bench-tiered: $(if $(BINARIES),,binaries) ## Measure tiered storage, backup and restore against their aims (ARGS="--cases cold --scale 0.1")
	@$(if $(BINARIES),,$(CARGO) build --locked --profile $(PROFILE) -p anabranch-bucket --example listing)
	@cd tests && "$$(../tools/setup/python.sh requirements.txt)/bin/python" -m bench.tiered $(ARGS)

# The stand-ins are not measured, so the dev profile is enough for them.
.PHONY: bench-fleet
bench-fleet: $(if $(BINARIES),setup,binaries) ## Measure the operator and a gateway with 300 stand-in pods (root; ARGS="--only rest,split")
	@tools/setup/packages.sh cluster
	@tools/setup/build.sh dev anabranch-fleet
	@cd tests && "$$(../tools/setup/python.sh requirements.txt)/bin/python" -m fleet $(ARGS)

.PHONY: autoscale-report
autoscale-report: setup ## Compare the autoscaler with other rules and write its page (TRACES=FOLDER, ARGS=--seeds 1,2)
	@tests/autoscale/run $(if $(TRACES),--traces "$(abspath $(TRACES))") $(ARGS)

.PHONY: cluster-up
cluster-up: ## Start a Kubernetes cluster of three nodes on this machine (root; NODES=N)
	@cd tests && python3 -m cluster up --nodes $(or $(NODES),3)

.PHONY: cluster-down
cluster-down: ## Remove the cluster and everything that it created on this machine
	@cd tests && python3 -m cluster down

.PHONY: image
image: binaries ## Build an OCI image of the release binaries, without a container engine
	@tools/setup/packages.sh cluster
	@cd tools && python3 -m image

.PHONY: dist
dist: binaries ## Make the packages of a release: ARCHS=amd64 leaves out arm64, which takes up to an hour; ADDRESS=URL IMAGE=NAME
	@tools/setup/packages.sh cluster
	@cd tools && python3 -m dist $(or $(ARCHS),amd64 arm64) $(if $(ADDRESS),--address "$(ADDRESS)") $(if $(IMAGE),--image "$(IMAGE)")

.PHONY: screenshots
screenshots: binaries ## Make the pictures of the console in the documentation, from a server under load (about 10 minutes)
	@tests/console/suite.sh --pictures

.PHONY: docs
docs: ## Check the links of the documentation and build the book into the cache
	@tests/docs/build.sh

.PHONY: fix
fix: setup ## Format and apply what clippy can: writes to the sources
	@cargo fmt --all
	@tools/setup/ruff.sh --fix
	@$(CARGO) clippy --locked --workspace --all-targets --fix --allow-dirty --allow-staged

.PHONY: generate
generate: setup ## Write the CRDs and the types of the console from their Rust types, and the pages of docs/reference
	@tests/boundaries/generated.sh --write

.PHONY: deny
deny: ## Install cargo-deny into the cache (some minutes, once)
	@tests/boundaries/install-deny.sh

name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  test:
    runs-on: ubuntu-24.04
    container:
      # Debian 12 with rustup, because the scripts of tools/setup install Debian's packages.
      image: rust:1-bookworm
      # The Kubernetes cluster of the tests creates cgroups and network namespaces. Its overlay mounts need a folder that is no
      # overlay itself.
      options: --init --privileged --cgroupns=host --volume /tmp
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      # The scripts take Kubernetes, Helm and actionlint from conda-forge.
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
          micromamba-binary-path: /usr/local/bin/micromamba
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: .ci/run

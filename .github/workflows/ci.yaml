name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  ci:
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    # The fault and crash-image tests need root, namespaces and loop devices. One test needs IPv6 on loopback.
    container:
      image: rust:1.100-bookworm
      options: --privileged --init --volume /dev:/dev --sysctl net.ipv6.conf.all.disable_ipv6=0
    steps:
      - uses: actions/checkout@v7
      - run: git config --global --add safe.directory "$PWD"
      # Without restore-keys, so that old builds do not pile up on the runner's 14 GB disk.
      - uses: actions/cache@v5
        with:
          key: ci-${{ hashFiles('Cargo.lock', 'Cargo.toml', '.github/workflows/*') }}
          path: |
            /usr/local/cargo/registry
            target
      # .ci/run installs the tools that Debian lacks with micromamba.
      - name: Install micromamba
        run: |
          curl -fsSL https://micro.mamba.pm/api/micromamba/linux-64/latest | tar -xj -C /usr/local bin/micromamba
      - run: .ci/run
      # A checkout gives every source file a new time, so Cargo can reuse only the dependencies.
      - name: Keep only dependencies for the cache
        run: |
          cargo clean --workspace
          rm -rf target/checks target/package

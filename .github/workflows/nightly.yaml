# The full tier of .ci/checks.toml, and the rows that it marks as nightly.
name: Nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  check:
    strategy:
      fail-fast: false
      matrix:
        include:
          # These two rows of the fault matrix need cgroup v1, which the runners lack.
          - { name: full, options: --skip matrix_18 --skip matrix_23 }
          - { name: nightly }
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    container:
      image: rust:1.100-bookworm
      options: --privileged --init --volume /dev:/dev --sysctl net.ipv6.conf.all.disable_ipv6=0
    env:
      SEEDS: 50
    steps:
      - uses: actions/checkout@v7
      - run: git config --global --add safe.directory "$PWD"
      # Without restore-keys, so that old builds do not pile up on the runner's 14 GB disk.
      - uses: actions/cache@v5
        with:
          key: ${{ matrix.name }}-${{ hashFiles('Cargo.lock', 'Cargo.toml', '.github/workflows/*') }}
          path: |
            /usr/local/cargo/registry
            target
      # .ci/run installs the tools that Debian lacks with micromamba.
      - name: Install micromamba
        run: |
          curl -fsSL https://micro.mamba.pm/api/micromamba/linux-64/latest | tar -xj -C /usr/local bin/micromamba
      - run: .ci/run ${{ matrix.name }} ${{ matrix.options }}
      # A checkout gives every source file a new time, so Cargo can reuse only the dependencies.
      - name: Keep only dependencies for the cache
        run: |
          cargo clean --workspace
          cargo clean --workspace --release
          rm -rf target/checks target/doc target/package

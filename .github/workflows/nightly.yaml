# The simulations that take too long for CI. The seeds step takes its first seed from the clock, and prints it.
name: Simulations

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  simulate:
    strategy:
      fail-fast: false
      matrix:
        step: [simulations, seeds]
    runs-on: ubuntu-24.04
    timeout-minutes: 300
    container: rust:1.95-bookworm
    env:
      SEEDS: 50
    steps:
      - uses: actions/checkout@v7
      - run: git config --global --add safe.directory "$PWD"
      # Without restore-keys, so that old builds do not pile up on the runner's 14 GB disk.
      - uses: actions/cache@v5
        with:
          key: ${{ matrix.step }}-${{ hashFiles('Cargo.lock', 'Cargo.toml', '.github/workflows/*') }}
          path: |
            /usr/local/cargo/registry
            target
      # scripts/test installs nextest with micromamba.
      - name: Install micromamba
        run: |
          curl -fsSL https://micro.mamba.pm/api/micromamba/linux-64/latest | tar -xj -C /usr/local bin/micromamba
      - run: scripts/release ${{ matrix.step }}
      # A checkout gives every source file a new time, so Cargo can reuse only the dependencies.
      - name: Keep only dependencies for the cache
        run: |
          cargo clean --workspace
          cargo clean --workspace --release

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
      image: rust:1.95-bookworm
      options: --privileged --init --volume /dev:/dev --sysctl net.ipv6.conf.all.disable_ipv6=0
    steps:
      - uses: actions/checkout@v4
      - run: git config --global --add safe.directory "$PWD"
      # .ci/run installs the tools that Debian lacks with micromamba.
      - name: Install micromamba
        run: |
          curl -fsSL https://micro.mamba.pm/api/micromamba/linux-64/latest | tar -xj -C /usr/local bin/micromamba
      - run: .ci/run

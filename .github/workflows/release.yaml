# Turns a tag into downloads. packaging/downloads describes the steps.
name: Release

on:
  push:
    tags: ["v[0-9]*"]

permissions:
  contents: read

jobs:
  packages:
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 90
    # A binary that is built on the runner itself needs a newer glibc than RHEL 9 has.
    container: rust:1.100-bookworm
    steps:
      - uses: actions/checkout@v7
      - run: git config --global --add safe.directory "$PWD"
      - run: packaging/downloads "$GITHUB_REF_NAME" packages
      - uses: actions/upload-artifact@v7
        with:
          name: packages-${{ matrix.runner }}
          path: target/dist
          if-no-files-found: error

  images:
    needs: packages
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v7
      - uses: actions/download-artifact@v8
        with:
          name: packages-${{ matrix.runner }}
          path: target/dist
      - run: sudo packaging/downloads "$GITHUB_REF_NAME" images
      - uses: actions/upload-artifact@v7
        with:
          name: images-${{ matrix.runner }}
          path: target/dist/*-image-*
          if-no-files-found: error

  publish:
    needs: images
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    permissions:
      contents: write
      packages: write
    env:
      REGISTRY: ghcr.io/${{ github.repository_owner }}
      GH_TOKEN: ${{ github.token }}
    steps:
      - uses: actions/checkout@v7
      - uses: actions/download-artifact@v8
        with:
          path: target/dist
          merge-multiple: true
      - run: packaging/downloads "$GITHUB_REF_NAME" chart checksums
      - run: buildah login --username "$GITHUB_ACTOR" --password-stdin ghcr.io <<<"$GH_TOKEN"
      - run: packaging/downloads "$GITHUB_REF_NAME" push
      - run: gh release create "$GITHUB_REF_NAME" --draft --verify-tag --title "goatQ ${GITHUB_REF_NAME#v}" target/dist/*

# The checks that take too long for each change.
name: Slow tests

on:
  schedule:
    - cron: "23 2 * * 1"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  slow:
    name: ${{ matrix.script }}
    strategy:
      fail-fast: false
      matrix:
        script:
          - cluster-tests/run --all
          - cluster-tests/upgrade
          - cluster-tests/history
          - cluster-tests/fuzz/run
          - .ci/mosquitto-image
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    container:
      image: rust:1.100-bookworm
      # The tests and the images need a Docker of their own, with its data on a volume.
      options: --privileged --init --volume /var/lib/docker
    env:
      # Each crate is built once, and the runner's disk is small.
      CARGO_INCREMENTAL: "0"
      CARGO_PROFILE_DEV_DEBUG: "false"
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
          # The test of upgrades builds each release from its commit.
          fetch-depth: 0
      - uses: ./.github/actions/prepare
      - run: cluster-tests/install
      - run: ${{ matrix.script }}
      - name: Keep the inputs that a fuzzer has found
        if: failure()
        uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        with:
          name: fuzz-inputs
          path: cluster-tests/fuzz/artifacts
          if-no-files-found: ignore

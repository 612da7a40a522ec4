# Builds the release files on both processors, and starts them. A tag such as v0.4.0 then makes a draft release.
# A run by hand is a rehearsal, which signs and publishes nothing. CONTRIBUTING.md has the steps of a release.
name: Release

on:
  push:
    tags: ["v[0-9]*"]
  workflow_dispatch:

permissions:
  contents: read

jobs:
  build:
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 180
    container:
      image: rust:1.100-bookworm
      # The tests and the images need a Docker of their own, with its data on a volume.
      options: --privileged --init --volume /var/lib/docker
    env:
      # Without the repository's variable, the Debian package names the account that has started the workflow.
      PORTCULLIS_MAINTAINER: ${{ vars.PORTCULLIS_MAINTAINER || format('{0} <{1}+{0}@users.noreply.github.com>', github.actor, github.actor_id) }}
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - uses: ./.github/actions/prepare
      - if: github.event_name == 'push'
        run: .ci/release build "$GITHUB_REF_NAME"
      - if: github.event_name == 'workflow_dispatch'
        run: .ci/release rehearse
      - uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        with:
          name: ${{ matrix.runner }}
          path: target/package/portcullis*
          if-no-files-found: error

  publish:
    if: github.event_name == 'push'
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: write
      id-token: write
      attestations: write
      artifact-metadata: write
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with:
          path: target/package
          merge-multiple: true
      - id: provenance
        uses: actions/attest@1e69f48acb82d1966a394da916b4c1698aa569d6 # v4.2.2
        with:
          subject-path: target/package/portcullis*
      - run: .ci/release publish "$GITHUB_REF_NAME" "$PROVENANCE"
        env:
          GH_TOKEN: ${{ github.token }}
          PROVENANCE: ${{ steps.provenance.outputs.bundle-path }}

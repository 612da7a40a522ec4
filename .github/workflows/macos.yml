# Tries the README's two commands on macOS. No change waits for it.
name: macOS

on:
  schedule:
    - cron: "47 3 * * 1"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  macos:
    runs-on: macos-15
    timeout-minutes: 90
    env:
      RUSTUP_TOOLCHAIN: "1.100"
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal
      # The system's own `openssl` is LibreSSL, and its `bash` has version 3.
      - run: |
          brew install openssl@3 bash
          echo "$(brew --prefix openssl@3)/bin" >>"$GITHUB_PATH"
      - run: cargo run --locked -- dev --once
      - run: cargo test --locked --no-fail-fast

# Runs all of cargo-deny. Unlike ./check --all, this includes the RustSec advisories, which change without a commit.
# This workflow has been checked with actionlint, but has not yet run on GitHub.
name: Dependencies

on:
  schedule:
    - cron: "47 2 * * *"
  pull_request:
    paths: [Cargo.lock, deny.toml]
  workflow_dispatch:

permissions:
  contents: read

jobs:
  deny:
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: EmbarkStudios/cargo-deny-action@v2
        with:
          rust-version: "1.95.0"
          arguments: --locked

# Runs ./check --all on pushes and pull requests, and the jobs of ./check --full every night and on demand.
# This workflow has been checked with actionlint, but has not yet run on GitHub.
name: Check

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 3 * * *"
  workflow_dispatch:
    inputs:
      full:
        description: Run ./check --full
        type: boolean
        default: true

permissions:
  contents: read

concurrency:
  group: check-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  check:
    name: ./check ${{ matrix.argument }}
    strategy:
      fail-fast: false
      matrix:
        argument: >-
          ${{ fromJSON((github.event_name == 'schedule' || inputs.full == true)
          && '["--job=units", "--job=suites-1", "--job=suites-2", "--job=faults"]' || '["--all"]') }}
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    # The check installs Debian packages. Without root and privileges it would skip the tests that need network
    # namespaces or mounts. --init reaps the orphaned processes of killed test nodes.
    container:
      image: rust:1.95-bookworm
      options: --privileged --init --shm-size 1g
    env:
      ARGUMENT: ${{ matrix.argument }}
      # Incremental build data would only enlarge the cache.
      CARGO_INCREMENTAL: "0"
    steps:
      - uses: actions/checkout@v6
        with:
          # The full check builds older releases from the git history. Depth 0 fetches all of it.
          fetch-depth: ${{ matrix.argument == '--all' && '1' || '0' }}
          persist-credentials: false
      - name: Let root use the checkout, which the runner's user owns
        run: git config --system --add safe.directory '*'
      - uses: actions/cache@v5
        with:
          path: |
            target
            /usr/local/cargo/registry
          key: rust-1.95${{ matrix.argument }}-${{ hashFiles('Cargo.lock', 'Cargo.toml') }}
          restore-keys: rust-1.95${{ matrix.argument }}-
      - name: Install micromamba, for cargo-deny, SeaweedFS and Jaeger
        uses: mamba-org/setup-micromamba@v3
      - run: ./check "$ARGUMENT"

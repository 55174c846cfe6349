# For a tag such as v1.2.3: runs ./check, then publishes the container image, the Helm chart and the packages.
# ./check --full does not fit a standard runner, so run it before you tag.
# This workflow has been checked with actionlint, but has not yet run on GitHub.
#
# The image and the chart go to GitHub's container registry. For another one, set in the repository:
#   variable REGISTRY                                  HOST/OWNER
#   variable REGISTRY_USER, secret REGISTRY_PASSWORD   its login
name: Release

on:
  push:
    tags: ["v[0-9]*"]

permissions:
  contents: read

env:
  REGISTRY: ${{ vars.REGISTRY || format('ghcr.io/{0}', github.repository_owner) }}
  REGISTRY_USER: ${{ vars.REGISTRY_USER || github.actor }}

jobs:
  version:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - run: scripts/release-version "$GITHUB_REF_NAME"

  check:
    needs: version
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    container:
      image: rust:1.95-bookworm
      options: --init
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - name: Let root use the checkout, which the runner's user owns
        run: git config --system --add safe.directory '*'
      - run: ./check

  packages:
    needs: version
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 120
    # Built on Debian 12, so that the packages do not need the runner's newer glibc.
    container:
      image: rust:1.95-bookworm
      options: --init
    env:
      ORAMA_BUILD_COMMIT: ${{ github.sha }}
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - run: scripts/install-packages.sh clang lld wasi-libc libclang-rt-dev-wasm32
      - run: scripts/package
      - name: Run a function on three nodes with the packaged binary
        run: |
          dpkg-deb --extract dist/*.deb /tmp/package
          ORAMA_BIN=/tmp/package/usr/bin/orama deploy/three-nodes
      - uses: actions/upload-artifact@v7
        with:
          name: packages-${{ runner.arch }}
          path: dist/
          if-no-files-found: error

  image:
    needs: check
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 120
    permissions:
      contents: read
      packages: write
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - run: scripts/publish-image "$GITHUB_REF_NAME"
        env:
          REGISTRY_PASSWORD: ${{ secrets.REGISTRY_PASSWORD || (startsWith(env.REGISTRY, 'ghcr.io/') && github.token) || '' }}

  manifest-and-chart:
    needs: [image, packages]
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: read
      packages: write
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - run: |
          scripts/publish-image "$GITHUB_REF_NAME" --manifest
          scripts/publish-chart "$GITHUB_REF_NAME"
        env:
          DOCS_URL: ${{ github.server_url }}/${{ github.repository }}/blob/${{ github.ref_name }}/docs
          REGISTRY_PASSWORD: ${{ secrets.REGISTRY_PASSWORD || (startsWith(env.REGISTRY, 'ghcr.io/') && github.token) || '' }}

  github-release:
    needs: [check, packages]
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v8
        with:
          pattern: packages-*
          merge-multiple: true
          path: dist
      - run: scripts/publish-packages "$GITHUB_REF_NAME"
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}

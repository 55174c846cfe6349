#!/usr/bin/env bash
# Installs what `./check` needs beyond Rust: Debian packages, which need root, and tools that are missing or too old,
# which go into .build/ and ~/.cache/orama-tools. Does nothing when all is there.
#
#   scripts/install-test-tools.sh              `./check` runs this itself
#   scripts/install-test-tools.sh --benches    what the benchmarks compare with, too
set -euo pipefail
cd "$(dirname "$0")/.."

export PATH="$PWD/.build/bin:$PATH"

missing=()
command -v cc >/dev/null || missing+=(gcc libc6-dev)
# Go, helm and Node.js come through pip, which Debian keeps apart from Python.
scripts/has-version 22.1 python3 -m pip --version || missing+=(python3-pip)
scripts/has-version 0.9 shellcheck --version || missing+=(shellcheck)
# The C guests and the engine for JavaScript: the compiler, the linker, the C library and the compiler's own for WebAssembly.
if ! echo 'int main(void) { return 0; }' |
    clang --target=wasm32-wasi -x c - -o /dev/null 2>/dev/null; then
    missing+=(clang lld wasi-libc libclang-rt-dev-wasm32)
    # An earlier build may have left the engine out.
    touch sdk/js/build.rs
fi
# Commands that the documents print.
command -v curl >/dev/null || missing+=(curl)
command -v openssl >/dev/null || missing+=(openssl)
# The console and the example application are tried in a browser.
command -v chromium-headless-shell >/dev/null || command -v chromium >/dev/null || missing+=(chromium-headless-shell)
sbin="$PATH:/usr/sbin:/sbin"
# Cut and lossy links between the nodes of a test cluster.
PATH="$sbin" command -v nft >/dev/null || missing+=(nftables)
# Network namespaces, their links and addresses; slow links.
PATH="$sbin" command -v ip >/dev/null && PATH="$sbin" command -v tc >/dev/null || missing+=(iproute2)
# unshare, nsenter and setpriv: nodes in namespaces that end with their test.
command -v setpriv >/dev/null && command -v nsenter >/dev/null || missing+=(util-linux)
# The peers that writes, live messages and the cache are measured against.
if [ "${1:-}" = --benches ]; then
    command -v etcd >/dev/null || missing+=(etcd-server)
    PATH="$sbin" command -v nats-server >/dev/null || missing+=(nats-server)
    command -v redis-server >/dev/null || missing+=(redis-server)
    command -v valgrind >/dev/null || missing+=(valgrind)
fi
[ "${#missing[@]}" -eq 0 ] || scripts/install-packages.sh "${missing[@]}"

# A minimal installation of Rust lacks these two.
cargo fmt --version >/dev/null 2>&1 || rustup component add rustfmt
cargo clippy --version >/dev/null 2>&1 || rustup component add clippy
# Functions in Rust.
[ -d "$(rustc --print target-libdir --target wasm32-wasip1)" ] || rustup target add wasm32-wasip1
scripts/install-go.sh .build/go >/dev/null
scripts/install-node.sh
scripts/install-nextest.sh
scripts/install-helm.sh >/dev/null
scripts/install-promtool.sh >/dev/null
scripts/install-promtool.sh prometheus >/dev/null
# Packages that functions in JavaScript must be able to use, and the bundler that brings them. axe-core checks
# the console's accessibility.
packages="axe-core@4.14.1 bcryptjs@3.0.3 esbuild@0.28.2 hono@4.13.28 itty-router@5.0.24 jose@6.3.1"
packages+=" readable-stream@4.8.0 unenv@2.0.0-rc.24 zod@4.6.7"
if [ "$(cat .build/npm/installed 2>/dev/null)" != "$packages" ]; then
    mkdir -p .build/npm
    # shellcheck disable=SC2086
    npm install --prefix .build/npm --silent --no-audit --no-fund --ignore-scripts $packages
    echo "$packages" >.build/npm/installed
fi
# The proxies of the guides. Unpacked, because installing a package would start a web server on this machine.
unpack() {
    part="$(mktemp -d)"
    chmod 755 "$part"
    (cd "$part" && { apt-get download -qq "$1" || { apt-get update -qq && apt-get download -qq "$1"; }; })
    dpkg-deb --extract "$part"/*.deb ".build/$1"
    rm -r "$part"
}
scripts/has-version 2.6 caddy version || [ -x .build/caddy/usr/bin/caddy ] || unpack caddy
command -v nginx >/dev/null || [ -x .build/nginx/usr/sbin/nginx ] || unpack nginx
# An S3 service for backups. Without it their tests in a bucket are left out.
if ! command -v weed >/dev/null && [ ! -x .build/seaweedfs/bin/weed ] && command -v micromamba >/dev/null; then
    micromamba create -y -q -p "$PWD/.build/seaweedfs" -c conda-forge seaweedfs >/dev/null ||
        echo "NOTICE: SeaweedFS cannot be installed: backups in buckets are not tested"
fi
# cargo-deny takes minutes to compile, so only a prebuilt one is used. Without it `./check` skips that step.
if ! scripts/has-version 0.19 cargo deny --version && command -v micromamba >/dev/null; then
    micromamba create -y -q -p "$PWD/.build/cargo-deny" --override-channels -c conda-forge 'cargo-deny>=0.19' >/dev/null &&
        mkdir -p .build/bin && ln -sf ../cargo-deny/bin/cargo-deny .build/bin/ ||
        echo "NOTICE: cargo-deny cannot be installed"
fi
# What says whether the API's description is valid OpenAPI. Without it that test is left out.
if ! PYTHONPATH=.build/openapi python3 -c 'import openapi_spec_validator' 2>/dev/null; then
    rm -rf .build/openapi
    python3 -m pip install --quiet --disable-pip-version-check --no-warn-conflicts --root-user-action=ignore \
        --only-binary=:all: --target .build/openapi openapi-spec-validator==0.9.0 >/dev/null || {
        rm -rf .build/openapi
        echo "NOTICE: openapi-spec-validator cannot be installed: the API's description is not validated"
    }
fi

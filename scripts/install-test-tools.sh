#!/usr/bin/env bash
# Installs the dependencies of `./check --all` other than Rust, if they are missing or too old. Debian packages need
# root. Other tools go into .build/ and ~/.cache/orama-tools.
#
#   scripts/install-test-tools.sh              `./check --all` runs this itself
#   scripts/install-test-tools.sh --no-skips   fails if an optional tool cannot be installed
#   scripts/install-test-tools.sh --full       also installs the tools of `./check --full`
#   scripts/install-test-tools.sh --benches    also installs the baselines of the benchmarks
set -euo pipefail
cd "$(dirname "$0")/.."

export PATH="$PWD/.build/bin:$PATH"

mode=
no_skips=no
for argument in "$@"; do
    case $argument in
    --no-skips) no_skips=yes ;;
    --full | --benches) mode=$argument ;;
    *) echo "error: unknown argument: $argument" >&2 && exit 2 ;;
    esac
done
# Without an optional tool, the check reports the tests that need it as skipped.
unavailable() {
    echo "install-test-tools: cannot install $1" >&2
    [ "$no_skips" = no ] || exit 1
}
# from_conda DIRECTORY PACKAGE
from_conda() {
    command -v micromamba >/dev/null &&
        micromamba create -y -q -p "$PWD/.build/$1" --override-channels -c conda-forge "$2" >/dev/null ||
        unavailable "$2 with micromamba"
}

scripts/prepare-build 1
missing=()
# Go, helm and Node.js are installed with pip, which Debian packages separately from Python.
scripts/has-version 22.1 python3 -m pip --version || missing+=(python3-pip)
scripts/has-version 0.9 shellcheck --version || missing+=(shellcheck)
# The examples in the docs use these commands.
command -v curl >/dev/null || missing+=(curl)
command -v openssl >/dev/null || missing+=(openssl)
# The console and the example application are tested in a browser.
command -v chromium-headless-shell >/dev/null || command -v chromium >/dev/null || missing+=(chromium-headless-shell)
sbin="$PATH:/usr/sbin:/sbin"
# Cluster tests cut links between nodes and drop packets.
PATH="$sbin" command -v nft >/dev/null || missing+=(nftables)
# Cluster tests set up network namespaces, links and addresses, and add latency.
PATH="$sbin" command -v ip >/dev/null && PATH="$sbin" command -v tc >/dev/null || missing+=(iproute2)
# unshare, nsenter and setpriv run nodes in namespaces that are removed when their test ends.
command -v setpriv >/dev/null && command -v nsenter >/dev/null || missing+=(util-linux)
# The tests of full disks mount a tmpfs.
command -v mount >/dev/null || missing+=(mount)
# The differential test of Go compares with the usual SQLite driver.
[ -d /usr/share/gocode/src/github.com/mattn/go-sqlite3 ] || missing+=(golang-github-mattn-go-sqlite3-dev)
# The baselines for the benchmarks of writes, pub/sub and the cache.
if [ "$mode" = --benches ]; then
    command -v etcd >/dev/null || missing+=(etcd-server)
    PATH="$sbin" command -v nats-server >/dev/null || missing+=(nats-server)
    command -v redis-server >/dev/null || missing+=(redis-server)
    command -v valgrind >/dev/null || missing+=(valgrind)
fi
[ "${#missing[@]}" -eq 0 ] || scripts/install-packages.sh "${missing[@]}"

# A minimal installation of Rust lacks these two.
cargo fmt --version >/dev/null 2>&1 || rustup component add rustfmt
cargo clippy --version >/dev/null 2>&1 || rustup component add clippy
# Rust functions need this target.
[ -d "$(rustc --print target-libdir --target wasm32-wasip1)" ] || rustup target add wasm32-wasip1
scripts/install-go.sh .build/go >/dev/null
scripts/install-node.sh
scripts/install-nextest.sh
scripts/install-helm.sh >/dev/null
scripts/install-promtool.sh >/dev/null
scripts/install-promtool.sh prometheus >/dev/null
# The npm packages that JavaScript functions must support, and their bundler. axe-core checks the console's
# accessibility, and Miniflare is the reference for the bindings.
packages="axe-core@4.14.1 bcryptjs@3.0.3 esbuild@0.28.2 hono@4.13.28 itty-router@5.0.24 jose@6.3.1"
packages+=" miniflare@4.20260426.0 pg@8.23.1 postgres@4.4.0 readable-stream@4.8.0 unenv@2.0.0-rc.24 zod@4.6.7"
# The references for OIDC tokens, wallets and vector functions.
packages+=" oidc-provider@9.16.1 sqlite-vec@0.1.9 viem@2.58.14"
if [ "$(cat .build/npm/installed 2>/dev/null)" != "$packages" ]; then
    mkdir -p .build/npm
    # shellcheck disable=SC2086
    npm install --prefix .build/npm --silent --no-audit --no-fund --ignore-scripts $packages
    echo "$packages" >.build/npm/installed
fi
# Wrangler is the reference for its configuration file, migrations and assets. It has a prefix of its own, because it
# needs a newer Node.js and Miniflare, and because a project that finds it in node_modules is built differently.
wrangler=wrangler@4.173.1
scripts/install-node.sh 22.19 .build/wrangler
if [ "$(cat .build/wrangler/installed 2>/dev/null)" != "$wrangler" ]; then
    mkdir -p .build/wrangler
    PATH="$PWD/.build/wrangler/bin:$PATH" \
        npm install --prefix .build/wrangler --silent --no-audit --no-fund --ignore-scripts "$wrangler"
    echo "$wrangler" >.build/wrangler/installed
fi
# Vitest, for the tests of new projects. Its prefix has no esbuild, like those projects.
vitest=vitest@4.1.12
if [ "$(cat .build/vitest/installed 2>/dev/null)" != "$vitest" ]; then
    mkdir -p .build/vitest
    npm install --prefix .build/vitest --silent --no-audit --no-fund --ignore-scripts "$vitest"
    echo "$vitest" >.build/vitest/installed
fi
# Turborepo's client, which uploads a large artifact to a Worker in the full check.
turbo=turbo@2.11.14
if [ "$mode" = --full ] && [ "$(cat .build/turbo/installed 2>/dev/null)" != "$turbo" ]; then
    mkdir -p .build/turbo
    npm install --prefix .build/turbo --silent --no-audit --no-fund --ignore-scripts "$turbo"
    echo "$turbo" >.build/turbo/installed
fi
# Libraries that are built on Durable Objects.
libraries="agents@0.33.0 drizzle-orm@0.45.4 esbuild@0.28.2 partyserver@0.5.10 unenv@2.0.0-rc.24 ws@8.23.4 y-partyserver@2.2.0 yjs@13.6.33"
if [ "$mode" = --full ] && [ "$(cat .build/object-libraries/installed 2>/dev/null)" != "$libraries" ]; then
    mkdir -p .build/object-libraries
    # shellcheck disable=SC2086
    npm install --prefix .build/object-libraries --silent --no-audit --no-fund --ignore-scripts $libraries
    echo "$libraries" >.build/object-libraries/installed
fi
# Server frameworks, their middleware, and the AI SDK.
stacks="ai@7.1.5 compression@1.8.2 express@5.3.0 fastify@5.12.10 koa@3.3.1 readable-stream@4.8.0 workers-ai-provider@4.0.0"
stacks+=" $wrangler zod@4.6.7 express-session@1.19.0 multer@2.5.0 koa-session@7.0.2 @koa/multer@4.0.0 koa-compress@5.3.0"
stacks+=" @fastify/cookie@11.1.6 @fastify/session@11.2.2 @fastify/multipart@10.1.10 @fastify/compress@9.2.1"
if [ "$mode" = --full ] && [ "$(cat .build/stacks/installed 2>/dev/null)" != "$stacks" ]; then
    mkdir -p .build/stacks
    # shellcheck disable=SC2086
    npm install --prefix .build/stacks --silent --no-audit --no-fund --ignore-scripts $stacks
    echo "$stacks" >.build/stacks/installed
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
[ -x .build/tinyproxy-bin/usr/bin/tinyproxy ] || unpack tinyproxy-bin
# PostgreSQL for the tests of TCP sockets in the full check. Not from Debian, whose package starts a server.
[ "$mode" != --full ] || compgen -G "/usr/lib/postgresql/*/bin/initdb" >/dev/null || [ -x .build/postgresql/bin/initdb ] ||
    from_conda postgresql postgresql
# An S3 service for the backup tests.
command -v weed >/dev/null || [ -x .build/seaweedfs/bin/weed ] || from_conda seaweedfs seaweedfs
# cargo-deny takes minutes to compile, so only a prebuilt one is used.
if ! scripts/has-version 0.19 cargo deny --version; then
    from_conda cargo-deny 'cargo-deny>=0.19'
    mkdir -p .build/bin
    [ ! -x .build/cargo-deny/bin/cargo-deny ] || ln -sf ../cargo-deny/bin/cargo-deny .build/bin/
fi
# The validator for the OpenAPI document.
if ! PYTHONPATH=.build/openapi python3 -c 'import openapi_spec_validator' 2>/dev/null; then
    rm -rf .build/openapi
    python3 -m pip install --quiet --disable-pip-version-check --no-warn-conflicts --root-user-action=ignore \
        --only-binary=:all: --target .build/openapi openapi-spec-validator==0.9.0 >/dev/null || {
        rm -rf .build/openapi
        unavailable openapi-spec-validator
    }
fi

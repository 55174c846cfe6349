#!/usr/bin/env bash
# Installs cargo-nextest into .build/bin, unless a recent one is on PATH.
set -euo pipefail
cd "$(dirname "$0")/.."
version=0.9.143
export PATH="$PWD/.build/bin:$PATH"
# Fails when the command is missing, or older than .config/nextest.toml requires.
! cargo nextest show-config version >/dev/null 2>&1 || exit 0
echo "installing cargo-nextest into .build/bin" >&2
mkdir -p .build/bin
if command -v micromamba >/dev/null; then
    micromamba create -y -q -p "$PWD/.build/nextest" --override-channels -c conda-forge cargo-nextest >&2
    ln -sf ../nextest/bin/cargo-nextest .build/bin/
else
    # Self-update would bring a TLS library that takes a minute to compile.
    cargo install --quiet --locked --debug --no-track --force --root .build "cargo-nextest@$version" \
        --no-default-features --features default-no-update \
        --config profile.dev.debug=false --config profile.dev.debug-assertions=false
fi

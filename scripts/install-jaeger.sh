#!/usr/bin/env bash
# Makes Jaeger available, for the test that shows an exported trace in it.
#
# Installs conda-forge's package with micromamba, and keeps it in ORAMA_TOOLS_DIR, by default ~/.cache/orama-tools.
# Progress goes to stderr, and the last line on stdout is the path of `jaeger-all-in-one`.
set -euo pipefail
tools="${ORAMA_TOOLS_DIR:-${HOME:?}/.cache/orama-tools}"
version=1.31.0

say() { echo "install-jaeger: $*" >&2; }
fail() {
    say "error: $*"
    exit 1
}

jaeger="$tools/jaeger-$version"
if [ ! -x "$jaeger" ]; then
    command -v micromamba >/dev/null || fail "no micromamba on PATH: install it, or put jaeger-all-in-one at $jaeger"
    say "installing Jaeger $version from conda-forge into $tools"
    mkdir -p "$tools"
    # Installed beside its destination and renamed, so that an interrupted run leaves no partial binary.
    part="$(mktemp -d "$tools/jaeger.XXXXXX")"
    trap 'rm -rf "$part"' EXIT
    micromamba create -y -q -p "$part/env" --override-channels -c conda-forge "jaeger-all-in-one=$version" >&2 ||
        fail "cannot install jaeger-all-in-one $version"
    mv "$part/env/bin/jaeger-all-in-one" "$jaeger"
fi
"$jaeger" version >/dev/null 2>&1 || fail "$jaeger does not run"
echo "$jaeger"

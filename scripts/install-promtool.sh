#!/usr/bin/env bash
# Installs promtool, for testing the alerts. With the argument `prometheus`, it installs the server instead.
#
# Does nothing if version 2.42 or newer is on PATH. Otherwise extracts it from Debian's Prometheus package into
# ORAMA_TOOLS_DIR, by default ~/.cache/orama-tools. Installing the package would start a server on port 9090, which is a
# node's metrics port.
# Progress goes to stderr, and the last line on stdout is the path of the binary.
set -euo pipefail
tool="${1:-promtool}"
tools="${ORAMA_TOOLS_DIR:-${HOME:?}/.cache/orama-tools}"

say() { echo "install-promtool: $*" >&2; }
fail() {
    say "error: $*"
    exit 1
}

if "$(dirname "$0")/has-version" 2.42 "$tool" --version; then
    command -v "$tool"
    exit 0
fi
if [ ! -x "$tools/$tool" ]; then
    command -v apt-get >/dev/null || fail "no $tool on PATH, and no apt-get: install Prometheus"
    say "unpacking $tool from Debian's package into $tools"
    mkdir -p "$tools"
    # Unpack next to the destination and rename, so that an interrupted run leaves no partial binary.
    part="$(mktemp -d "$tools/$tool.XXXXXX")"
    trap 'rm -rf "$part"' EXIT
    cd "$part"
    # Downloading needs root only if the package lists must be fetched first.
    apt-get -qq download prometheus >/dev/null 2>&1 ||
        { apt-get -qq update && apt-get -qq download prometheus; } >&2 ||
        fail "cannot download it: run 'apt-get update' as root, then this again"
    dpkg-deb --fsys-tarfile prometheus_*.deb | tar -xO "./usr/bin/$tool" >"$tool"
    chmod +x "$tool"
    mv "$tool" "$tools/$tool"
fi
"$tools/$tool" --version >/dev/null 2>&1 || fail "$tools/$tool does not run"
echo "$tools/$tool"

#!/usr/bin/env bash
# Makes promtool available, for testing the alerts. With the argument `prometheus`, the server instead.
#
# Does nothing when version 2.42 or newer is on PATH. Otherwise takes it out of Debian's package of Prometheus and
# keeps it in ORAMA_TOOLS_DIR, by default ~/.cache/orama-tools. The package is not installed:
# that would start a server on port 9090, which is a node's own.
# Says on stderr what it does; the last line on stdout is the path of the program.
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
    # Made beside its place and renamed, so that an interrupted run leaves no half binary.
    part="$(mktemp -d "$tools/$tool.XXXXXX")"
    trap 'rm -rf "$part"' EXIT
    cd "$part"
    # Downloading needs no root; a machine whose lists of packages are missing does.
    apt-get -qq download prometheus >/dev/null 2>&1 ||
        { apt-get -qq update && apt-get -qq download prometheus; } >&2 ||
        fail "cannot download it: run 'apt-get update' as root, then this again"
    dpkg-deb --fsys-tarfile prometheus_*.deb | tar -xO "./usr/bin/$tool" >"$tool"
    chmod +x "$tool"
    mv "$tool" "$tools/$tool"
fi
"$tools/$tool" --version >/dev/null 2>&1 || fail "$tools/$tool does not run"
echo "$tools/$tool"

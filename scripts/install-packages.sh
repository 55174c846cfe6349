#!/usr/bin/env bash
# Installs Debian packages as root or through sudo, which prompts for a password only on a terminal. If neither works,
# it prints the command for an administrator and fails.
#
#   scripts/install-packages.sh PACKAGE...
set -euo pipefail

say() { echo "install-packages: $*" >&2; }

install="apt-get install --no-install-recommends $*"
if ! command -v apt-get >/dev/null; then
    say "error: what is in these Debian packages is missing, and there is no apt-get here."
    say "Install it in your system's way, then run this again: $*"
    exit 1
fi

root=()
if [ "$(id -u)" -ne 0 ]; then
    say "this needs root: $install"
    root=(sudo)
    [ -t 0 ] || root=(sudo -n)
    if ! command -v sudo >/dev/null || ! "${root[@]}" true; then
        say "error: run that command as root, then this again"
        exit 1
    fi
fi
say "$install"
# Install without prompts, and print only errors.
apt() { "${root[@]}" env DEBIAN_FRONTEND=noninteractive apt-get -qq -o Dpkg::Use-Pty=0 "$@" </dev/null >/dev/null; }
apt update
apt install --yes --no-install-recommends "$@"

#!/bin/sh
# Wraps a test node's compiler, and caches each result for the other test nodes.
# `orama`, the binary under test, is a link beside this file. Arguments: compile-module MEMORY_LIMIT TASK TUNING.
set -eu
cd "${0%/*}"
input=$(mktemp -p .)
cat >"$input"
key=$({ echo "$3${4:-}" && cat "$input"; } | sha256sum | cut -c 1-32)
exec <"$input" 9>"$key.lock"
rm "$input"
flock 9
if [ ! -f "$key" ]; then
    status=0
    ./orama "$@" >"$key.partial" || status=$?
    # Re-raise the compiler's signal, because the node uses it to detect out-of-memory failures.
    [ "$status" -le 128 ] || kill "-$((status - 128))" $$
    [ "$status" -eq 0 ] || exit "$status"
    mv "$key.partial" "$key"
fi
exec cat "$key" 9>&-

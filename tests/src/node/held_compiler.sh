#!/bin/sh
# A compiler that blocks until the test releases it. `orama`, the binary under test, is a link beside this file.
set -eu
cd "${0%/*}"
if [ -e holding ]; then
    : >"held/$$"
    while [ -e "held/$$" ]; do sleep 0.02; done
fi
exec ./orama "$@"

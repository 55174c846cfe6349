# shellcheck shell=bash
# What ./quickstart and deploy/three-nodes share. It reads their arguments.

usage() {
    sed -n '2,/^set/{/^#/s/^# \{0,1\}//p;}' "$0"
}

keep=no
for argument in "$@"; do
    case $argument in
    --keep) keep=yes ;;
    -h | --help)
        usage
        exit 0
        ;;
    *)
        echo "error: unknown argument: $argument" >&2
        usage >&2
        exit 2
        ;;
    esac
done

cd "$(dirname "${BASH_SOURCE[0]}")/.." || exit
root=$PWD
dev_pid=

bold='' plain=''
if [ -t 1 ]; then
    bold=$(printf '\033[1m')
    plain=$(printf '\033[0m')
fi

# Prints a heading for the next step.
say() { printf '\n%s# %s%s\n' "$bold" "$*" "$plain"; }

# Prints a command as it would be typed, then runs it.
run() {
    local word line=
    for word in "$@"; do
        case $word in
        '' | *[!a-zA-Z0-9_./:=@%+,-]*) line="$line '$word'" ;;
        *) line="$line $word" ;;
        esac
    done
    printf '$%s\n' "$line"
    "$@"
}

fail() {
    echo "error: $*" >&2
    exit 1
}

stop_node() {
    [ -n "$dev_pid" ] || return 0
    kill -TERM "$dev_pid" 2>/dev/null || true
    # Wait for 35 s, because the node's own drain timeout is 30 s.
    local tries=0
    while kill -0 "$dev_pid" 2>/dev/null; do
        tries=$((tries + 1))
        if [ "$tries" -gt 350 ]; then
            echo "the node did not stop; killing it" >&2
            kill -KILL "$dev_pid" 2>/dev/null || true
            break
        fi
        sleep 0.1
    done
    wait "$dev_pid" 2>/dev/null || true
    dev_pid=
}

finish() {
    local status=$?
    trap - EXIT INT TERM
    if [ "$status" -ne 0 ] && [ -n "${log:-}" ] && [ -s "$log" ]; then
        echo "the last lines of the node's log ($log):" >&2
        tail -n 30 "$log" >&2
    fi
    if [ "$status" -ne 0 ] || [ "$keep" = no ]; then
        stop_node
    fi
    exit "$status"
}
trap finish EXIT
trap 'exit 130' INT
trap 'exit 143' TERM

# wait_for DESCRIPTION COMMAND...
wait_for() {
    local deadline=$((SECONDS + 120))
    until "${@:2}" >/dev/null 2>&1; do
        kill -0 "$dev_pid" 2>/dev/null || fail "orama dev has ended"
        [ "$SECONDS" -le "$deadline" ] || fail "timed out waiting for $1"
        sleep 0.2
    done
}

# Puts this binary on PATH, or builds one if the argument is empty.
find_binary() {
    local binary=$1
    if [ -z "$binary" ]; then
        scripts/prepare-build 5
        say "Building the binary (the first time takes about 20 minutes on two cores)"
        run cargo build -p orama-node --bin orama
        binary=${CARGO_TARGET_DIR:-target}/debug/orama
    fi
    [ -x "$binary" ] || fail "$binary is not executable"
    bin=$(cd "$(dirname "$binary")" && pwd)
    export PATH="$bin:$PATH"
}

# start_dev TEXT FLAG...: starts `orama dev` in a new directory, and waits until it prints the text.
start_dev() {
    local variable detach=
    mkdir -p .build
    work=$(mktemp -d "$root/.build/${0##*/}.XXXXXX")
    log=$work/node.log
    cd "$work" || exit
    # The user's own settings must not redirect these commands to another node.
    for variable in $(compgen -e ORAMA_); do unset "$variable"; done
    export ORAMA_HOME=$work/home
    # With --keep, it gets its own session so that it outlives this terminal.
    if [ "$keep" = yes ] && command -v setsid >/dev/null; then
        detach=setsid
    fi
    local command=(orama dev "${@:2}" --data-dir data --http-addr 127.0.0.1:0 --metrics-addr 127.0.0.1:0)
    printf '$ %s &\n' "${command[*]}"
    $detach "${command[@]}" >"$log" 2>&1 </dev/null &
    dev_pid=$!
    wait_for "orama dev" grep "$1" "$log"
}

end_demo() {
    if [ "$keep" = no ]; then
        stop_node
        cd "$root" || exit
        rm -rf "$work"
        return
    fi
    say "orama dev is still running (log: $log)"
    cat <<KEEP
To use it:

  export ORAMA_HOME=$ORAMA_HOME PATH=$bin:\$PATH
  cd $PWD

To stop it:  kill $dev_pid
KEEP
}

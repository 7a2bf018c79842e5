# Sourced by the test scripts: how a stage runs, and which tests belong to the quick command.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
export PYTHON=${PYTHON:-.venv/bin/python}
BIN=$(dirname "$PYTHON")
# Tests start thousands of processes. Without cached byte code, each process would compile all sources first.
unset PYTHONDONTWRITEBYTECODE
started=$(date +%s)
work=$(mktemp -d)
# One line for each stage that has ended. Nested scripts share the file, and the outermost one prints it.
export TESTS_STAGE_TIMES=${TESTS_STAGE_TIMES:-$work/times}

# `make test` runs tests/unit and these files, without the tests that are marked `slow`. `make test-all` adds the rest.
QUICK_SEEDED=(tests/property/test_crdt_{laws,specifications}.py tests/simulation/test_seeds.py tests/kinds)
QUICK_E2E=(tests/e2e/cluster/test_levels.py tests/e2e/manual/test_readme.py)

# The tests that `make test-all` selects. `make test-long` runs the others.
NOT_LONG=(-m "not long")

# `beside NAME COMMAND...` starts a command, and `finish NAME` waits for it and prints its output. `background` does the
# same at the lowest priority, also as a scheduler autogroup, so that the command does not starve tests with timeouts.
# On a busy machine such a command barely runs, so `make test` never waits for one.
IN_OWN_SESSION='
import contextlib, os, sys
niceness, *command = sys.argv[1:]
os.setsid()
os.nice(int(niceness))
with contextlib.suppress(OSError), open("/proc/self/autogroup", "w") as group:
    group.write(niceness)
os.execvp(command[0], command)'
start() {
    local niceness=$1 name=$2
    shift 2
    "$PYTHON" -c "$IN_OWN_SESSION" "$niceness" \
        bash -c 'TIMEFORMAT="%0R %0U %0S"; { time "$@" 2>&1; } 2>"$0"' "$work/$name.time" "$@" >"$work/$name.log" 2>&1 &
    echo $! >"$work/$name.pid"
}
beside() { start 0 "$@"; }
background() { start 19 "$@"; }
finish() {
    local code=0 wall user system
    wait "$(cat "$work/$1.pid")" || code=$?
    rm "$work/$1.pid"
    cat "$work/$1.log"
    read -r wall user system <"$work/$1.time"
    record "$1 (beside other stages)" "$wall" $((user + system))
    return "$code"
}
clean_up() {
    local file
    for file in "$work"/*.pid; do
        if [ -e "$file" ]; then kill -- "-$(cat "$file")" 2>/dev/null || true; fi
    done
    if [ -e "$work/times" ]; then
        printf '\n%6s %6s  %s\n' "wall s" "CPU s" stage
        cat "$work/times"
        printf '%6d %6d  %s\n' $(($(date +%s) - started)) $(($(cpu_s 1) - started_cpu)) "all"
    fi
    rm -rf "$work"
}
trap clean_up EXIT

# Prints the seconds that the machine's cores have worked, or 0 without /proc. The shell's own count would lack the nodes
# that nobody waits for. `cpu_s 0` leaves out the background commands, which have their own lines.
cpu_s() {
    awk -v hz="$(getconf CLK_TCK)" -v nice="$1" '{ print int(($2 + nice * $3 + $4 + $7 + $8) / hz); exit }' /proc/stat \
        2>/dev/null || echo 0
}
started_cpu=$(cpu_s 1)
record() { printf '%6d %6d  %s
' "$2" "$3" "$1" >>"$TESTS_STAGE_TIMES"; }

stage() {
    local name=$1 before before_cpu
    shift
    before=$(date +%s)
    before_cpu=$(cpu_s 0)
    echo "== $name"
    "$@"
    record "$name" $(($(date +%s) - before)) $(($(cpu_s 0) - before_cpu))
}
passed() { echo "$1 passed"; }

PYTEST=("$PYTHON" -m pytest -q --durations=5 --durations-min=1)
pytest() { "${PYTEST[@]}" "$@"; }

# Tests with real processes. Each starts several, so a worker needs a core of its own to meet their timeouts. The folder
# is short because the path of a Unix socket is limited to 107 bytes. After a failure it stays, with the nodes' logs.
e2e() {
    local folder
    folder=$(mktemp -d /tmp/tests.XXXXXX)
    pytest -n logical --dist worksteal --basetemp "$folder/e2e" "$@" || return
    rm -rf "$folder" & # it can wait a minute for the disk, so the next stage should be one without real nodes
}

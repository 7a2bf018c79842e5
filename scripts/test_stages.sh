# Sourced by the test scripts: how a stage runs, and which tests belong to the quick command.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
export PYTHON=${PYTHON:-.venv/bin/python}
BIN=$(dirname "$PYTHON")
# Tests start thousands of processes. Without cached byte code, each process would compile all sources first.
unset PYTHONDONTWRITEBYTECODE
started=$(date +%s)
work=$(mktemp -d)

# `make test` runs tests/unit and these files, without the tests that are marked `slow`. `make test-all` adds the rest.
QUICK_SEEDED=(tests/property/test_crdt_{laws,specifications}.py tests/simulation/test_seeds.py tests/kinds)
QUICK_E2E=(tests/e2e/cluster/test_crashes.py tests/e2e/cluster/test_levels.py tests/e2e/manual/test_readme.py)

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
    "$PYTHON" -c "$IN_OWN_SESSION" "$niceness" bash -c 'TIMEFORMAT="-- $0: %0U user + %0S system CPU s"; time "$@"' \
        "$name" "$@" >"$work/$name.log" 2>&1 &
    echo $! >"$work/$name.pid"
}
beside() { start 0 "$@"; }
background() { start 19 "$@"; }
finish() {
    local code=0
    wait "$(cat "$work/$1.pid")" || code=$?
    rm "$work/$1.pid"
    cat "$work/$1.log"
    return "$code"
}
clean_up() {
    local file
    for file in "$work"/*.pid; do
        if [ -e "$file" ]; then kill -- "-$(cat "$file")" 2>/dev/null || true; fi
    done
    rm -rf "$work"
}
trap clean_up EXIT

# Prints the seconds that the machine's cores have worked, or 0 without /proc. The shell's own count would lack the nodes
# that nobody waits for. A stage's figure includes the background commands, which also print their own.
cpu_s() {
    awk -v hz="$(getconf CLK_TCK)" '{ print int(($2 + $3 + $4 + $7 + $8) / hz); exit }' /proc/stat 2>/dev/null || echo 0
}
started_cpu=$(cpu_s)
spent_since() { echo "$(($(date +%s) - $1)) s, $(($(cpu_s) - $2)) CPU s on this machine"; }

stage() {
    local name=$1 before before_cpu
    shift
    before=$(date +%s)
    before_cpu=$(cpu_s)
    echo "== $name"
    "$@"
    echo "== $name: $(spent_since "$before" "$before_cpu")"
}
passed() { echo "$1 passed in $(spent_since "$started" "$started_cpu")"; }

PYTEST=("$PYTHON" -m pytest -q --durations=5 --durations-min=1)
pytest() { "${PYTEST[@]}" "$@"; }

# Tests with real processes. They wait for a third of their time, so two cores can serve three workers. Their folder
# is short because the path of a Unix socket is limited to 107 bytes. After a failure it stays, with the nodes' logs.
e2e() {
    local folder
    folder=$(mktemp -d /tmp/tests.XXXXXX)
    pytest -n 3 --dist worksteal --basetemp "$folder/e2e" "$@" || return
    rm -rf "$folder" & # it can wait a minute for the disk, so the next stage should be one without real nodes
}

#!/usr/bin/env bash
# The whole suite, in the order of what is cheapest to find. Called by `make test`, which has set up the environment.
# With TESTS_REQUIRE_TOOLS=1 (as in CI) a skipped test is a failure.
set -euo pipefail
cd "$(dirname "$0")/.."
PYTHON=${PYTHON:-.venv/bin/python}
# Tests start some thousand processes. Where byte code is not kept, each of them compiles all sources first.
unset PYTHONDONTWRITEBYTECODE
BIN=$(dirname "$PYTHON")
started=$(date +%s)
work=$(mktemp -d)

# What only computes runs behind everything else, as far as the kernel groups processes by session: tests that wait for
# nodes, networks and browsers leave it half of the processors. `behind NAME COMMAND...` begins it; `joined NAME` waits
# for its end, and shows what it printed. NICE=0 gives it an equal share, for tests with sockets and timeouts.
declare -A behind=()
behind() {
    local name=$1
    shift
    setsid bash -c 'echo "$0" 2>/dev/null >/proc/self/autogroup; exec nice -n "$0" "$@"' "${NICE:-19}" "$@" \
        >"$work/$name.log" 2>&1 &
    behind[$name]=$!
}
joined() {
    local code=0
    wait "${behind[$1]}" || code=$?
    unset "behind[$1]"
    cat "$work/$1.log"
    return "$code"
}
end() {
    local group
    for group in "${behind[@]}"; do kill -- "-$group" 2>/dev/null || true; done
    rm -rf "$work"
}
trap end EXIT

stage() {
    local name=$1 before
    shift
    before=$(date +%s)
    echo "== $name"
    "$@"
    echo "== $name: $(($(date +%s) - before)) s"
}

PYTEST=("$PYTHON" -m pytest -q --durations=5 --durations-min=1)
pytest() { "${PYTEST[@]}" "$@"; }

# Below a short folder: the path of a Unix socket has 107 bytes at most. What a failed run leaves there has its logs.
# A third of the time these tests wait for nodes, so that two cores have enough for three workers.
e2e() {
    local folder
    folder=$(mktemp -d)
    pytest -n 3 --dist worksteal --basetemp "$folder/e2e" tests/e2e && rm -rf "$folder"
}

# A compiled class refuses a value of another type than its annotation, with an error that no parser expects. So these
# are about what comes from outside, and some seeds run again with the sources, which must do the same.
COMPILED_TESTS=(
    tests/unit/test_fuzz.py
    tests/unit/crdtmesh/crdts/test_wrong_use.py
    tests/property/test_crdts_codec.py
    tests/property/test_replication_wire.py
    tests/property/test_runtime_peer_codec.py
    tests/property/test_http_response.py
    tests/property/test_http_request.py
    tests/unit/crdtmesh/edge/contracts/test_transcoding.py
    tests/unit/crdtmesh/edge/documents/test_messages.py
    tests/unit/crdtmesh/wire
    tests/unit/crdtmesh/edge/adapters
    # A TypeError too, in fewer words; and a change of a constant, which is compiled in.
    --deselect tests/unit/crdtmesh/crdts/test_wrong_use.py::test_replica_id_that_is_text_says_how_to_make_bytes
    --deselect tests/property/test_crdts_codec.py::test_positions_that_share_more_than_their_bytes_warrant_are_refused
    -m "not stand_in"
)

# The oldest dependencies that are allowed, where they read bytes from outside; everything else runs with the newest,
# which `make setup` installs.
OLDEST_TESTS=(
    tests/unit/crdtmesh/identity
    tests/unit/crdtmesh/edge/{contracts,http_api}
    tests/contract/test_links_tls.py
    tests/e2e/test_contracts.py
)
install_oldest() {
    "$PYTHON" scripts/oldest_versions.py >"$work/versions"
    behind oldest "$PYTHON" -m pip install --quiet --no-compile --target "$work/oldest" --only-binary :all: \
        -r "$work/versions"
}
oldest() {
    joined oldest
    PYTHONPATH=$work/oldest:$PWD pytest -n 2 "${OLDEST_TESTS[@]}"
}

# As released, with compiled cores; where there is no C compiler, in plain Python.
build_wheel() {
    compiler=$(command -v cc || true)
    behind wheel env CRDTMESH_COMPILE="$compiler" CRDTMESH_COMPILE_LEVEL=0 \
        "$PYTHON" -m build --wheel --outdir "$work/dist" .
}
wheel() {
    joined wheel >"$work/build.log" || { cat "$work/build.log"; exit 1; }
    try_wheel
}
try_wheel() (
    "$PYTHON" -m venv --without-pip "$work/venv"
    "$PYTHON" -m pip --python "$work/venv/bin/python" install --quiet --no-compile "$work"/dist/*.whl
    (cd "$work" && "$work/venv/bin/crdtmesh" demo --seconds 5 --format json)
    if [ -z "$compiler" ]; then
        echo "no C compiler found, so compiled cores were not tested"
        exit "${TESTS_REQUIRE_TOOLS:-0}"
    fi
    installed=$("$work/venv/bin/python" -c 'import sysconfig; print(sysconfig.get_path("platlib"))')
    export PYTHONPATH=$installed:$PWD PYTHONSAFEPATH=1
    "$PYTHON" -c 'from crdtmesh.crdts.core import reader as core; assert core.__file__.endswith(".so"), core.__file__'
    pytest -n 2 "${COMPILED_TESTS[@]}"
    "$PYTHON" -m simulations run --seeds 1:2 --seconds 10 --repeat-every 1
)

# On a new machine Go first compiles gRPC, which takes 40 s: once here, or else in each of two workers.
build_go() { behind go env CGO_ENABLED=0 GOTOOLCHAIN=local go -C sdks/go vet ./...; }
# Compilers and linters of three languages, one file for each. The tests say what is wrong with Go, if anything is.
sdks() {
    joined go >/dev/null || true
    pytest -n 3 --dist loadfile tests/sdks tests/editors
}

if [ "$(id -u)" = 0 ] && command -v apt-get >/dev/null; then
    stage "system packages" scripts/system_packages.sh "$PYTHON"
fi
# The type checker takes one core. The other one makes the byte code of tests, which each worker would else make itself.
behind sources "${PYTEST[@]}" --collect-only tests/unit
install_oldest
stage "ruff" "$BIN/ruff" check .
stage "ruff format" "$BIN/ruff" format --check .
stage "mypy" "$BIN/mypy"
stage "import contracts" "$BIN/lint-imports"
build_wheel
build_go
NICE=0 behind unit "${PYTEST[@]}" -n 2 --dist worksteal tests/unit tests/attacks
# Half of it is waiting for real agents, which passes beside the rest: they come first.
stage "contract, conformance, interop" \
    pytest -n 3 --dist loadscope --no-loadscope-reorder tests/interop tests/contract tests/conformance
stage "unit, attacks" joined unit
# Tests of very different length, which take all of a core: whoever is idle takes over from the others.
behind computing "${PYTEST[@]}" -n "$(nproc)" --dist worksteal tests/simulation tests/property
stage "e2e" e2e
stage "page" env PYTHON="$(realpath -s "$PYTHON")" tests/page/run.sh
stage "editors, sdks" sdks
stage "oldest dependencies" oldest
stage "wheel" wheel
stage "simulation, property" joined computing
echo "all stages passed in $(($(date +%s) - started)) s"

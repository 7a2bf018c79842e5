#!/usr/bin/env bash
# `make test-all`: the checks of `make test`, and the slower suites. As root on Debian it installs the programs that they
# use; elsewhere it names the missing programs and skips their tests. With TESTS_REQUIRE_TOOLS=1 a skip is a failure.
source "$(dirname "$0")/test_stages.sh"

# On a new machine Go needs 40 s to compile gRPC. This fills its cache once, ahead of the workers.
build_go() { background go env CGO_ENABLED=0 GOTOOLCHAIN=local go -C sdks/go vet ./...; }
# One test file for each language. A failure of `go vet` is ignored here because the tests report it.
sdks() {
    finish go >/dev/null || true
    pytest -n 3 --dist loadfile tests/sdks
}

# Without the control plane's programs, the tests say what is missing and are skipped.
kubernetes() {
    finish control-plane || true
    pytest tests/kubernetes
}

stage "system packages" scripts/system_packages.sh "$PYTHON"
build_go
background control-plane scripts/kubernetes_programs.sh
linters
# Meanwhile the unit tests are compiled, which each worker would otherwise repeat.
beside collect "${PYTEST[@]}" --collect-only tests/unit
beside mypy "$BIN/mypy"

# The stages with real processes wait for much of their time. Pure computation fills those gaps.
# The simulated clusters come last, because their watchdog fails a run that gets no CPU time for 20 s.
background computing bash -c '"$@" tests/{simulation,property,attacks,applications} && "$@" tests/kinds' computing \
    "${PYTEST[@]}" -p tests.rare_collections -n logical --dist worksteal -m "not long"
background editors "${PYTEST[@]}" -m "not long" tests/editors
finish collect >/dev/null || true # the next stages report an error
stage "mypy" finish mypy
stage "unit" pytest -p tests.rare_collections -n 2 --dist worksteal -m "slow or not long" tests/unit
# The interop tests mostly wait for real agents, so they come first and overlap with the rest.
stage "contract, conformance, interop" \
    pytest -n 3 --dist loadscope --no-loadscope-reorder tests/interop tests/contract tests/conformance
stage "e2e" e2e -m "not long" tests/together tests/e2e
# These tests give a host process only 5 s to start, so they must not run beside the browser.
stage "previous release" "$PYTHON" -m tests.previous --part sdk --changed
stage "ordinary programs" pytest -n 2 --dist worksteal -m "not long" tests/previous
stage "stores" e2e tests/stores
stage "previous release, planted check" "$PYTHON" -m tests.previous --planted
beside web env PYTHON="$(realpath -s "$PYTHON")" tests/page/run.sh
stage "kubernetes" kubernetes
stage "example shop" pytest examples/shop
stage "web UI" finish web
stage "sdks" sdks
stage "editors" finish editors
stage "simulation, property, attacks, applications, kinds" finish computing
passed "make test-all"

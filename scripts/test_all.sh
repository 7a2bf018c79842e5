#!/usr/bin/env bash
# `make test-all`: `make test`, then the slower suites. As root on Debian it installs the programs that they use;
# elsewhere it names the missing programs and skips their tests. With TESTS_REQUIRE_TOOLS=1 a skip is a failure.
source "$(dirname "$0")/test_stages.sh"

# On a new machine Go needs 40 s to compile gRPC. This fills its cache once, ahead of the workers.
build_go() { background go env CGO_ENABLED=0 GOTOOLCHAIN=local go -C sdks/go vet ./...; }
# One test file for each language. A failure of `go vet` is ignored here because the tests report it.
sdks() {
    finish go >/dev/null || true
    pytest -n logical --dist loadfile "${NOT_LONG[@]}" tests/sdks
}

# Without the control plane's programs, the tests say what is missing and are skipped.
kubernetes() {
    finish control-plane || true
    pytest tests/kubernetes
}

stage "system packages" scripts/system_packages.sh "$PYTHON"
stage "old versions" "$PYTHON" scripts/check_old_versions.py
build_go
background control-plane scripts/kubernetes_programs.sh

# The stages with real processes wait for much of their time. Pure computation fills those gaps.
COMPUTING=("${PYTEST[@]}" -n logical --dist worksteal)
background computing "${COMPUTING[@]}" "${NOT_LONG[@]}" \
    tests/{simulation,property,attacks,applications} "${QUICK_SEEDED[@]/#/--ignore=}"
scripts/test.sh
background seeds "${COMPUTING[@]}" -m "slow and not long" "${QUICK_SEEDED[@]}"
background editors "${PYTEST[@]}" "${NOT_LONG[@]}" tests/editors
stage "slow unit tests" pytest -n logical --dist worksteal -m "slow and not long" tests/unit
# The interop tests mostly wait for real agents, so they come first and overlap with the rest.
stage "contract, conformance, interop" \
    pytest -n logical --dist loadscope --no-loadscope-reorder "${NOT_LONG[@]}" tests/interop tests/contract tests/conformance
stage "e2e" e2e "${NOT_LONG[@]}" tests/together tests/e2e "${QUICK_E2E[@]/#/--ignore=}"
# The browser tests run one at a time, so the next stages use the other core.
beside web env PYTHON="$(realpath -s "$PYTHON")" tests/page/run.sh
stage "stores" e2e "${NOT_LONG[@]}" tests/stores
stage "previous release, planted check" "$PYTHON" -m tests.previous --planted
stage "kubernetes" kubernetes
stage "examples" pytest examples/shop examples/farm examples/restaurant
stage "ordinary programs" pytest -n logical --dist worksteal "${NOT_LONG[@]}" tests/programs
stage "phones" env PYTHON="$(realpath -s "$PYTHON")" tests/page/phones/run.sh
stage "web UI" finish web
stage "sdks" sdks
stage "editors" finish editors
stage "slow seeds" finish seeds
stage "simulation, property, attacks, applications" finish computing
passed "make test-all"

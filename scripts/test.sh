#!/usr/bin/env bash
# `make test`: the checks that need only Python. Installs nothing, and needs no root.
source "$(dirname "$0")/test_stages.sh"

# It runs tests/unit and these files, without the tests that are marked `slow`. `make test-all` runs all of them too.
QUICK_SEEDED=(tests/property/test_crdt_{laws,specifications}.py tests/simulation/test_seeds.py tests/kinds)
QUICK_E2E=(tests/e2e/test_{crashes,levels,readme}.py)

linters
# Real nodes mostly wait. Meanwhile mypy runs, and the unit tests are compiled, which each worker would otherwise repeat.
beside mypy "$BIN/mypy"
background collect "${PYTEST[@]}" --collect-only tests/unit
stage "real nodes" e2e "${QUICK_E2E[@]}"
stage "mypy" finish mypy
stage "data types, simulator seeds, unit" pytest -n logical --dist worksteal -m "not slow and not long" \
    "${QUICK_SEEDED[@]}" tests/unit
passed "make test"

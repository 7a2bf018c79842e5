#!/usr/bin/env bash
# `make test`: the checks that need only Python, cheapest first. Installs nothing, and needs no root.
source "$(dirname "$0")/test_stages.sh"

# While the type checker uses one core, the other core compiles the tests, which each worker would otherwise repeat.
background collect "${PYTEST[@]}" --collect-only tests/unit
background computing "${PYTEST[@]}" -m "not slow" "${QUICK_SEEDED[@]}"
stage "ruff" "$BIN/ruff" check .
stage "ruff format" "$BIN/ruff" format --check .
stage "mypy" "$BIN/mypy"
stage "import contracts" "$BIN/lint-imports"
stage "unit" pytest -n logical --dist worksteal -m "not slow" tests/unit
stage "real nodes" e2e "${QUICK_E2E[@]}"
stage "data types, simulator seeds" finish computing
passed "make test"

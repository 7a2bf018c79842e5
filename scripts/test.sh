#!/usr/bin/env bash
# `make test`: the checks that need only Python. Installs nothing, and needs no root.
source "$(dirname "$0")/test_stages.sh"

stage "ruff" "$BIN/ruff" check .
stage "ruff format" "$BIN/ruff" format --check .
stage "import contracts" "$BIN/lint-imports"
# Real nodes mostly wait, and so do some unit tests, so all three run at once. After a failure, the nodes' logs stay.
logs=$(mktemp -d /tmp/tests.XXXXXX)
beside mypy "$BIN/mypy"
beside nodes "${PYTEST[@]}" --basetemp "$logs/e2e" "${QUICK_E2E[@]}"
stage "data types, simulator seeds, unit" pytest -n logical --dist worksteal -m "not slow and not long" \
    "${QUICK_SEEDED[@]}" tests/unit
stage "mypy" finish mypy
stage "real nodes" finish nodes
rm -rf "$logs" &
passed "make test"

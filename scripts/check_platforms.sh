#!/usr/bin/env bash
# Type-checks the product for macOS, and the parts that run on Windows for Windows. Each platform has its own cache.
set -euo pipefail
cd "$(dirname "$0")/.."
check() {
    local platform=$1
    shift
    "${PYTHON:-.venv/bin/python}" -m mypy --platform "$platform" --cache-dir ".mypy_cache/$platform" "$@"
}

# Code that only nodes run. Windows imports a few of these modules, but never makes their system calls
# (tests/e2e/deployment/test_windows.py).
UNIX_ONLY='crdtmesh/(node|edge|persistence|trial|embedding|wire/gen)/|examples/shop/__main__\.py'
UNIX_ONLY+='|cli/node/(up|embedded_node|sd_notify)\.py|identity/files\.py|sdk/host/process/child_processes\.py'
UNIX_ONLY+='|observability/(descriptors|memory_limits)\.py'

# Cores do no I/O, so they are the same on every platform.
CORES='crdtmesh/(crdts|replication|runtime)/'

check darwin -p crdtmesh -p gossip -p examples --follow-imports silent --exclude "$CORES"
check win32 -p crdtmesh --follow-imports silent --exclude "$UNIX_ONLY|$CORES"

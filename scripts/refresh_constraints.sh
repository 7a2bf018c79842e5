#!/usr/bin/env bash
# `make constraints`: pins the newest versions that pyproject.toml allows. Use the oldest supported Python.
set -euo pipefail
cd "$(dirname "$0")/.."
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
"$1" -m venv "$work"
"$work/bin/python" -m pip install --quiet --upgrade pip setuptools
"$work/bin/python" -m pip install --quiet --no-compile --editable "$2"
{
    echo '# The versions that `make setup` and CI install. `make constraints` writes this file.'
    "$work/bin/python" -m pip freeze --all --exclude-editable
} >constraints.txt

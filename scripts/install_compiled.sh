#!/usr/bin/env bash
# `make install COMPILE=1`: replaces the plain installation with one that has compiled cores. If compiling fails, the
# plain installation stays. The argument is the Python of the environment.
set -uo pipefail
cd "$(dirname "$0")/.."
log=$(mktemp)
echo "Compiling the cores. This needs a C compiler and Python's headers, and takes a few minutes."
# pip shows a build's output only with --verbose, and then far too much of it.
if CRDTMESH_COMPILE=1 "$1" -m pip install --verbose --force-reinstall --no-deps . 2>&1 | tee "$log" |
    { grep --line-buffered -o 'compiling the cores.*' || true; }; then
    rm "$log"
    echo "crdtmesh is installed with compiled cores. It is a copy: after changing the sources, install it again."
else
    echo "The cores could not be compiled, so crdtmesh stays in plain Python. It has all features, and uses more CPU time."
    echo "The build's output is in $log. On Debian and Ubuntu, the packages gcc and python3-dev provide what it needs."
fi

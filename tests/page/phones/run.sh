#!/usr/bin/env bash
# Phones in Chromium against real nodes, on a LAN of network namespaces. `long` and `restaurant` run other cases.
set -euo pipefail
cd "$(dirname "$0")"
skip() {
    echo "no phone was tested: $1"
    exit "${TESTS_REQUIRE_TOOLS:-0}"
}
for tool in node npm chromium ip openssl prlimit; do command -v "$tool" >/dev/null || skip "no $tool found"; done
enclosed=(unshare --net --mount --pid --fork --kill-child --mount-proc)
[ "$(id -u)" = 0 ] || enclosed+=(--map-root-user)
"${enclosed[@]}" true 2>/dev/null || skip "network namespaces are not allowed here"
[ ../node_modules/.package-lock.json -nt ../package-lock.json ] || (cd .. && npm ci --no-audit --no-fund --loglevel=error)

export PYTHON=${PYTHON:-$(realpath -s ../../../.venv/bin/python)}
PROJECTS=$(mktemp -d)
export PROJECTS
trap 'rm -rf "$PROJECTS"' EXIT
new() { (cd "$PROJECTS" && "$PYTHON" -m crdtmesh new "$1/inn" --page --language "$2" >/dev/null); }

# The LAN has no route to a registry, so the projects get their packages first.
if [ "${1:-}" = long ]; then
    files=long.test.js
    new go go && (cd "$PROJECTS/go/inn" && go test ./... && go build -o /dev/null)
    new typescript typescript && (cd "$PROJECTS/typescript/inn" && npm install --no-audit --no-fund --silent && npm test --silent)
    new vite python && (cd "$PROJECTS/vite/inn" && npm install --no-audit --no-fund --silent --prefix . vite)
    GOCACHE=$(go env GOCACHE) GOMODCACHE=$(go env GOMODCACHE)
    export GOCACHE GOMODCACHE
elif [ "${1:-}" = restaurant ]; then
    files=restaurant.test.js
else
    files=phones.test.js
    new python python
fi
"${enclosed[@]}" node --test --test-reporter=spec "${@:2}" "$files"

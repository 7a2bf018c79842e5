#!/usr/bin/env bash
# Tests in a real browser: the page, and contracts that pages of other origins call. Where node, npm or chromium are missing they are skipped, or fail with
# TESTS_REQUIRE_TOOLS=1.
set -euo pipefail
cd "$(dirname "$0")"
for tool in node npm chromium; do
    command -v "$tool" >/dev/null && continue
    echo "nothing was tested in a browser: no $tool found"
    exit "${TESTS_REQUIRE_TOOLS:-0}"
done
# The lock file names versions and hashes, not the registry that this machine uses.
[ node_modules/.package-lock.json -nt package-lock.json ] || npm ci --no-audit --no-fund --loglevel=error
exec node --test page.test.js trial.test.js remote.test.js keys.test.js tables.test.js mesh.test.js contract.test.js calls.test.js work.test.js docs.test.js shop.test.js

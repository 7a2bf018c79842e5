#!/usr/bin/env bash
# Installs the Debian packages that `make test-all` uses, or names them if it cannot install. The argument is the Python
# for which the cores are compiled.
set -euo pipefail
packages=(
    serf     # a real gossip agent to talk to
    strace   # makes syncs fail
    iproute2 # network namespaces
    chromium # the web UI
    nginx    # a proxy in front of a node
    tini     # process 1 of the container
    systemd  # checks the unit file
    postgresql pgbouncer mariadb-server openssl # the SQL stores, with TLS
)
command -v cc >/dev/null || packages+=(gcc libc6-dev)
headers=$("$1" -c 'import sysconfig; print(sysconfig.get_path("include"))')
[ -e "$headers/Python.h" ] || packages+=(python3-dev)

for program in go node npm; do
    command -v "$program" >/dev/null || echo "$program is missing, so the tests that need it cannot run"
done
missing=()
for package in "${packages[@]}"; do
    dpkg -s "$package" >/dev/null 2>&1 || missing+=("$package")
done
[ ${#missing[@]} -eq 0 ] && exit 0
if [ "$(id -u)" != 0 ] || ! command -v apt-get >/dev/null; then
    echo "Some tests cannot run without these Debian packages or their equivalents: ${missing[*]}"
    exit 0
fi
export DEBIAN_FRONTEND=noninteractive
# The packages must not start servers; each test starts what it needs.
policy=/usr/sbin/policy-rc.d
if [ ! -e "$policy" ]; then
    trap 'rm -f "$policy"' EXIT
    printf '#!/bin/sh\nexit 101\n' >"$policy"
    chmod +x "$policy"
fi
apt-get update -qq
apt-get install -y -qq --no-install-recommends "${missing[@]}" >/dev/null

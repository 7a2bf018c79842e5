#!/usr/bin/env bash
# Installs the control plane that tests/kubernetes runs, from conda-forge (about 600 MB). Does nothing if it is there.
set -euo pipefail

target=${TESTS_KUBERNETES_PROGRAMS:-$(cd "$(dirname "$0")/.." && pwd)/.venv/kubernetes}
missing=()
for program in etcd kube-apiserver kube-controller-manager kube-scheduler kubectl; do
    [ -x "$target/bin/$program" ] || missing+=("$program")
done
[ ${#missing[@]} -gt 0 ] || exit 0

if ! command -v micromamba > /dev/null; then
    echo "The Kubernetes tests need ${missing[*]} in $target/bin." >&2
    echo "Install micromamba, or set TESTS_KUBERNETES_PROGRAMS to a folder whose bin/ has them." >&2
    exit 1
fi
micromamba create --yes --quiet --prefix "$target" --override-channels --channel conda-forge \
    'kubernetes-server=1.34' 'kubernetes-client=1.34' etcd

"""Runs scenarios on a real control plane: `python -m tests.kubernetes [SCENARIO...]`, all by default. Needs root.

Each scenario gets new network, mount and process namespaces, so it reaches nothing outside and leaves nothing running.
The logs of a scenario that fails are kept.
"""

from __future__ import annotations

import argparse
import asyncio
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import traceback
from pathlib import Path

from tests.kubernetes import bad_days, bed, control_plane, migration, releases, scenarios

SCENARIOS = scenarios.SCENARIOS | bad_days.SCENARIOS | migration.SCENARIOS | releases.SCENARIOS

# Pods cannot write byte code, and would compile every module at each start.
WARM_UP = "import crdtmesh.cli.node.up, crdtmesh.node.node, crdtmesh.controller.service, crdtmesh.sdk.host.host"


def run_isolated(scenario: str) -> bool:
    """Runs one scenario in namespaces of its own. Returns True if it passed."""
    # Not in /tmp, which may be in memory: nodes would then take their volumes for temporary and leave at each stop.
    folder = Path(tempfile.mkdtemp(prefix=f"crdtmesh-{scenario}-", dir="/var/tmp"))
    environment = {name: value for name, value in os.environ.items() if not name.startswith(("CRDTMESH_", "KUBE"))}
    environment |= {"GRPC_DNS_RESOLVER": "native", "GRPC_VERBOSITY": "none", "RESOLV_MULTI": "on"}
    environment.pop("PYTHONDONTWRITEBYTECODE", None)
    subprocess.run([sys.executable, "-c", WARM_UP], env=environment, check=True)
    isolated = ["unshare", "--net", "--mount", "--pid", "--fork", "--mount-proc", "--kill-child"]
    program = [sys.executable, "-m", "tests.kubernetes", "--inside", str(folder), scenario]
    code = subprocess.run([*isolated, *program], cwd=control_plane.ROOT, env=environment, check=False).returncode
    if code:
        print(f"{scenario}: failed; the logs are in {folder}", flush=True)
    else:
        shutil.rmtree(folder)
        print(f"{scenario}: passed", flush=True)
    return not code


async def run_inside(scenario: str, folder: Path) -> None:
    for number in (signal.SIGINT, signal.SIGTERM):  # the first process of a namespace would ignore them
        signal.signal(number, lambda *_: os._exit(1))
    try:
        async with bed.running(folder) as started:
            await SCENARIOS[scenario](started)
    except BaseException:
        traceback.print_exc()
        os._exit(1)
    os._exit(0)  # ends every process of the namespace


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("scenarios", nargs="*", metavar="SCENARIO", help=", ".join(SCENARIOS))
    parser.add_argument("--inside", type=Path, help=argparse.SUPPRESS)
    options = parser.parse_args()
    if unknown := set(options.scenarios) - SCENARIOS.keys():
        parser.error(f"unknown scenarios: {', '.join(unknown)}")
    if options.inside:
        asyncio.run(run_inside(options.scenarios[0], options.inside))
    if missing := control_plane.missing():
        parser.error(f"the test bed {missing}")
    results = [run_isolated(scenario) for scenario in options.scenarios or SCENARIOS]
    return 0 if all(results) else 1


if __name__ == "__main__":
    sys.exit(main())

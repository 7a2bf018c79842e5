"""`python -m tests.conformance.connect [ARGUMENTS]`: runs Connect's conformance runner against a node.

Needs Go to build the runner, which takes a few minutes the first time. Arguments such as `--run '**/unary/**'` and `-v`
are passed to the runner. Exits with 0 if all cases pass, except those that the files in this folder exclude.
"""

from __future__ import annotations

import asyncio
import json
import os
import subprocess
import sys
import tempfile
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from crdtmesh.trial.local_node import LocalNode
from tests.conformance.suite import eventually
from tests.e2e.conftest import hosted

MODULE: Final = "connectrpc.com/conformance"
VERSION: Final = "v1.0.7"
FOLDER: Final = Path(__file__).parent


def main() -> int:
    """Runs the command line; returns the exit status."""
    found = subprocess.run(["go", "mod", "download", "-json", f"{MODULE}@{VERSION}"], check=True, capture_output=True)
    os.environ["CONFORMANCE_PROTOS"] = protos = str(Path(json.loads(found.stdout)["Dir"]) / "proto")
    with tempfile.TemporaryDirectory() as folder:
        package = f"{MODULE}/cmd/connectconformance@{VERSION}"
        subprocess.run(["go", "install", package], check=True, env={**os.environ, "GOBIN": folder})
        command = [f"{folder}/connectconformance", "--mode", "server", "--conf", str(FOLDER / "config.yaml")]
        command += ["--skip", f"@{FOLDER}/skipped.txt", "--known-failing", f"@{FOLDER}/known-failing.txt"]
        # All servers point to the same node. Start only one at a time, because the runner's start timeout is short.
        command += ["--max-servers", "1"]
        server = ["--", sys.executable, "-m", f"{__package__}.server"]
        return asyncio.run(run([*command, *sys.argv[1:], *server], Path(folder), protos))


async def run(command: Sequence[str], folder: Path, protos: str) -> int:
    """Runs the runner beside a node with the conformance service; returns its exit status."""
    flags = ("--discovery", "none", "--protos", protos, "--system", "conformance")
    actors = ("--actors", "tests.conformance.connect.actors:system")
    node = LocalNode("a", folder, cluster="conformance", arguments=(*flags, *actors))
    try:
        await node.start()
        assert await eventually(lambda: hosted([node]))
        environment = {**os.environ, "CONFORMANCE_GRPC": node.grpc, "CONFORMANCE_HTTP": node.http}
        runner = await asyncio.create_subprocess_exec(*command, env=environment)
        return await runner.wait()
    finally:
        await node.kill()


if __name__ == "__main__":
    sys.exit(main())

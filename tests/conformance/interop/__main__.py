"""`python -m tests.conformance.interop [CASE ...]`: runs gRPC's interoperability client against a node.

Needs Go to build the client. Only the cases that test a server are run. Exits with 0 if all pass.
"""

from __future__ import annotations

import asyncio
import os
import subprocess
import sys
import tempfile
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from crdtmesh.trial.local_node import LocalNode
from tests.conformance.interop.actors import PROTOS
from tests.conformance.suite import eventually
from tests.e2e.conftest import hosted

CLIENT: Final = "google.golang.org/grpc/interop/client@v1.86.0"
CASES: Final = (
    *("empty_unary", "large_unary", "client_streaming", "server_streaming", "ping_pong", "empty_stream"),
    *("custom_metadata", "status_code_and_message", "special_status_message"),
    *("unimplemented_method", "unimplemented_service"),
    *("cancel_after_begin", "cancel_after_first_response", "timeout_on_sleeping_server"),
)


def main() -> int:
    """Runs the command line; returns the exit status."""
    with tempfile.TemporaryDirectory() as folder:
        subprocess.run(["go", "install", CLIENT], check=True, env={**os.environ, "GOBIN": folder})
        return min(1, asyncio.run(run(sys.argv[1:] or CASES, Path(folder))))


async def run(cases: Sequence[str], folder: Path) -> int:
    """Runs the cases; returns how many failed."""
    failed = 0
    flags = ("--discovery", "none", "--protos", str(PROTOS), "--system", "interop")
    actors = ("--actors", "tests.conformance.interop.actors:system")
    node = LocalNode("a", folder, cluster="interop", arguments=(*flags, *actors))
    try:
        await node.start()
        assert await eventually(lambda: hosted([node]))
        # An address, not a name: the client would ask DNS for a name.
        host, _, port = node.grpc.rpartition(":")
        for case in cases:
            command = [f"{folder}/client", f"--server_host={host}", f"--server_port={port}", f"--test_case={case}"]
            done = await asyncio.to_thread(subprocess.run, command, capture_output=True, text=True, check=False)
            failed += done.returncode != 0
            print("passed" if done.returncode == 0 else f"FAILED {done.stderr.strip()[-1_000:]}", case, flush=True)
    finally:
        await node.kill()
    print(f"{len(cases) - failed} of {len(cases)} cases passed")
    return failed


if __name__ == "__main__":
    sys.exit(main())

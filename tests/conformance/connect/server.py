"""Stub server that Connect's runner starts for each set of cases. It only reports the address of the shared node.

The runner gives a server 10 seconds to start, and a node on a busy machine takes longer, so `__main__` starts the node
beforehand.
"""

from __future__ import annotations

import os
import signal
import sys
from pathlib import Path

from tests.conformance.messages import load


def main() -> None:
    """Reads the runner's request from stdin, writes the response to stdout, and waits to be terminated."""
    messages = load(Path(os.environ["CONFORMANCE_PROTOS"]))
    size = int.from_bytes(sys.stdin.buffer.read(4), "big")
    request = messages["ServerCompatRequest"].FromString(sys.stdin.buffer.read(size))
    # HTTP/2 is served by the gRPC endpoint.
    address = os.environ["CONFORMANCE_GRPC" if request.http_version == 2 else "CONFORMANCE_HTTP"]
    host, _, port = address.rpartition(":")
    answer = messages["ServerCompatResponse"](host=host, port=int(port)).SerializeToString()
    sys.stdout.buffer.write(len(answer).to_bytes(4, "big") + answer)
    sys.stdout.buffer.flush()
    signal.sigwait({signal.SIGTERM, signal.SIGINT})


if __name__ == "__main__":
    signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGTERM, signal.SIGINT})
    main()

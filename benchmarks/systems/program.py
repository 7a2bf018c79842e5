"""`python -m benchmarks.systems.program [HOST:]PORT COMMAND...`: runs another system's server for a benchmark.

It reports ready once the port accepts connections, and exits when the server does. Killing its session ends both.
"""

from __future__ import annotations

import signal
import socket
import subprocess
import sys
import time
from typing import Final

from benchmarks.load import announce

_POLL_S: Final = 0.02


def main(address: str, *command: str) -> int:
    """Runs the program; returns its exit status."""
    host, _, port = address.rpartition(":")
    host = host or "127.0.0.1"
    with subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=sys.stderr) as program:
        signal.signal(signal.SIGTERM, lambda _number, _frame: program.terminate())
        while program.poll() is None:
            try:
                socket.create_connection((host, int(port)), timeout=1).close()
            except OSError:
                time.sleep(_POLL_S)
            else:
                announce(address=f"{host}:{port}")
                break
        return program.wait()


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))

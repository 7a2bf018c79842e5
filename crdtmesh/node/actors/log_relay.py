"""Copies a host command's output to the node's log. It runs as a script, and imports only the standard library.

Node.js makes a pipe or socket non-blocking for all processes that share it, and their writes then fail while the reader
is slow. A command therefore gets a pipe of its own. The relay is a process, so that it can outlive the node: otherwise
a host's last lines would be lost, and its writes would fail when the node dies.
"""

import contextlib
import os
import select
import signal
import sys


def _write(data: bytes) -> None:
    while data:
        try:
            data = data[os.write(sys.stderr.fileno(), data) :]
        except BlockingIOError:  # the node's own parent may be Node.js
            select.select([], [sys.stderr], [])


def _relay() -> None:
    # A service manager may signal all processes of the service. The relay ends with its input.
    signal.signal(signal.SIGTERM, signal.SIG_IGN)
    # Each line is one write, so that it does not mix with the lines of other processes.
    while line := sys.stdin.buffer.readline(64 * 1024):
        with contextlib.suppress(OSError):  # a log without a reader must not stop the host
            _write(line)


if __name__ == "__main__":
    _relay()

"""The socket by which an embedded node knows its users, and by which these know that the node lives.

A user holds a connection to `run/users.sock` in the data directory for as long as it uses the node. The system closes
it when a process ends, however it ends, so users need not be counted. The node writes one line of JSON first:

    {"protocol": 1, "version": "0.1.0", "pid": 4711, "folder": "/srv/shop", "settings": {"cluster": "crdtmesh", ...}}

A node that is shutting down closes the connection without that line: try again until it is gone.
"""

from __future__ import annotations

import json
import socket
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final, NamedTuple

PROTOCOL: Final = 1

# Settings with a thousand rules of 256 characters.
HELLO_BYTES_MAX: Final = 1 << 20

_ANSWER_TIMEOUT_S: Final = 5.0


class Hello(NamedTuple):
    """The first line for a new user.

    Attributes:
        pid: of its process.
        folder: where the process that started it ran.
        settings: those in force, as `NodeConfig.dump` gives them.
    """

    protocol: int
    version: str
    pid: int
    folder: str
    settings: Mapping[str, Any]

    def encode(self) -> bytes:
        """One line."""
        return json.dumps(self._asdict()).encode() + b"\n"


def users_socket_of(data_dir: Path) -> Path:
    """The socket on which the node of a data directory listens for its users."""
    return data_dir / "run" / "users.sock"


def start_lock_of(users_socket: Path) -> Path:
    """The file that the process which starts such a node keeps locked until the node is ready."""
    return users_socket.with_name("start.lock")


def read_hello(connection: socket.socket) -> Hello | None:
    """The node's first line; None when it closes the connection instead.

    Raises:
        ValueError: the line is malformed.
        OSError: the node does not answer.
    """
    connection.settimeout(_ANSWER_TIMEOUT_S)
    line = b""
    while not line.endswith(b"\n"):
        part = connection.recv(65_536)
        if not part or len(line) > HELLO_BYTES_MAX:
            break
        line += part
    connection.settimeout(None)
    if not line:
        return None
    told = json.loads(line)
    try:
        return Hello(**{name: told[name] for name in Hello._fields})
    except (KeyError, TypeError):
        raise ValueError(f"expected the greeting of an embedded node, got {line!r:.64}") from None

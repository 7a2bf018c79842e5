"""The socket through which an embedded node tracks its users (the programs that use it), and they notice its exit.

A user keeps a connection to `run/users.sock` in the data directory for as long as it uses the node. The kernel closes
the connection however a process ends, so a crashed user needs no cleanup. The node first writes one line of JSON:

    {"protocol": 1, "version": "2.0.0", "pid": 4711, "folder": "/srv/shop", "settings": {"cluster": "crdtmesh", ...}}

A node that is shutting down closes the connection without that line. The user then retries until the node is gone.

If the greeting has `updates_host` or `accepts_actors`, a user that gives actors describes its `Program` in one line of
JSON (`embedding.program`). With `accepts_actors`, the line has its `User` under the key `user`. The node responds with
one of the codes below. `CODE_WAITING` may later be followed by `CODE_FAILED`.

If the node has no host, a user that hosts actors in its own process sends `HOSTS_ITSELF`, and awaits no response.
"""

import json
import socket
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final, NamedTuple

PROTOCOL: Final = 1

CODE_CURRENT: Final = b"1"
"""The host runs the program's code."""
CODE_FAILED: Final = b"0"
"""The program's code did not load, and the previous host stays."""
CODE_WAITING: Final = b"2"
"""The program's code is in another folder, and replaces the host when the earlier programs have left."""
CODE_REFUSED: Final = b"3"
"""The node has no host for the program's actors, and could not start one."""

HOSTS_ITSELF: Final = b"{}\n"
"""While such a user is attached, the node starts no host, because that host would take a share of the user's calls."""

# Enough for settings with a thousand rules of 256 characters.
HELLO_BYTES_MAX: Final = 1 << 20

_ANSWER_TIMEOUT_S: Final = 5.0


class Hello(NamedTuple):
    """The greeting that an embedded node sends to each program that starts to use it.

    Attributes:
        pid: the node's process id.
        folder: working directory of the process that started the node.
        settings: the node's effective settings, from `NodeConfig.dump`.
        updates_host: the node has a host, and replaces it for a program with changed code.
        accepts_actors: the node has a host, or starts one for the first program that gives actors.
    """

    protocol: int
    version: str
    pid: int
    folder: str
    settings: Mapping[str, Any]
    updates_host: bool = False
    accepts_actors: bool = False

    def encode(self) -> bytes:
        """Returns the greeting as one line of JSON."""
        return json.dumps(self._asdict()).encode() + b"\n"


def users_socket_of(data_dir: Path) -> Path:
    """Returns the path of the socket on which the node of a data directory accepts the programs that use it."""
    return data_dir / "run" / "users.sock"


def start_lock_of(users_socket: Path) -> Path:
    """Returns the path of the lock file that is held from the launch of an embedded node until it is ready."""
    return users_socket.with_name("start.lock")


def read_hello(connection: socket.socket) -> Hello | None:
    """Reads the node's greeting. Returns None if the node closes the connection instead.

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
        return Hello(**{name: told[name] for name in Hello._fields if name in told})
    except TypeError:
        raise ValueError(f"expected the greeting of an embedded node, got {line!r:.64}") from None

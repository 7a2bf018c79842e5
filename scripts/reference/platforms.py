# ruff: noqa: E501 - Markdown has one line for each paragraph
"""The page on systems other than Linux, and on processors without wheels."""

_TEXT = """
## macOS and Windows

**crdtmesh has not been run on either system yet.** The code is type-checked for each platform, and tested on Linux with the other system's missing calls and limits simulated.

| | Linux | macOS | Windows |
|---|---|---|---|
| Python client, and commands that call a running node | Yes | Yes | Yes |
| Host of Python actors | Yes | Yes | Yes, by `python -m crdtmesh.sdk.host` |
| `up`, `trial`, `demo`, embedded nodes | Yes | Yes | In WSL |
| Commands for a node's files: `backup`, `restore`, `certs`, `keys`, `tokens`, `invite`, `join` | Yes | Yes | In WSL |

On macOS:

- **Durability.** Commits use `F_FULLFSYNC`, which flushes the drive's cache and is much slower than `fsync`.
- **Loopback.** Only 127.0.0.1 exists by default. For a second node, run `sudo ifconfig lo0 alias 127.0.0.2 up`, which lasts until the next reboot. The trial needs no alias.
- **Names.** The hostname may change with the network, so set `name` in `crdtmesh.toml`.
- **Socket paths** have at most 103 bytes instead of 107.
- **Child processes.** crdtmesh finds orphaned processes by an environment variable, and macOS hides the environment of its system programs. Such a program may therefore outlive `crdtmesh lock` if its parent exits within a second of starting it. It may also outlive a host that you started yourself, if its parent or the host has died.

On Windows:

- **Installing.** Run `pip install .` in the checkout, and connect by `HOST:PORT` or [`tls:HOST:PORT`](../operations/security.md#endpoints).
- **Time zone.** `invoke --cron` uses UTC unless you pass `--zone`.
- **Child processes.** `crdtmesh lock` ends its command without a grace period, and a host does not end the processes that its handlers started.

## Dependencies without wheels

On these platforms, some dependencies have no wheels, so pip needs a compiler for them:

| Platform | Without a wheel |
|---|---|
| macOS on Intel | `cryptography` (Rust) |
| Linux on 32-bit ARM | `msgpack` and `uvloop` (C), `pycrdt` of the extra `text` (Rust) |
| Windows on ARM | `grpcio` (C++), `pycrdt` |
| 32-bit x86 | `cryptography`, `pycrdt`; on Linux also `msgpack` and `uvloop` |
"""


def platforms() -> str:
    """Returns the page's text."""
    return _TEXT

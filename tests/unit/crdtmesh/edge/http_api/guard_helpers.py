"""What `test_guard` shares with other tests."""

from __future__ import annotations

from typing import Any

LOOPBACK = ("127.0.0.1", 9001)


class Socket:
    """A fake transport with a given local and peer address."""

    def __init__(self, name: Any, peer: Any = None) -> None:
        self._names = {"sockname": name, "peername": peer}

    def get_extra_info(self, name: str, default: Any = None) -> Any:
        return self._names.get(name, default)

    def is_closing(self) -> bool:
        return False

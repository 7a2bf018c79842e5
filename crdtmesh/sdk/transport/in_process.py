"""Addresses of nodes that run in this process and have no socket. The test kit uses them."""

import contextlib
import itertools
from collections.abc import Callable, Iterator
from typing import Any, Final

_NUMBERS: Final = itertools.count(1)
_LISTENERS: Final[dict[str, Callable[[], Any]]] = {}


@contextlib.contextmanager
def listening(connect: Callable[[], Any]) -> Iterator[str]:
    """Yields a new address, whose clients get their channels from `connect`."""
    address = f"unix:crdtmesh-test-kit-{next(_NUMBERS)}"
    _LISTENERS[address] = connect
    try:
        yield address
    finally:
        del _LISTENERS[address]


def channel_to(address: str) -> Any:
    """Returns a new channel to the node in this process that has this address, or None if there is no such node."""
    connect = _LISTENERS.get(address)
    return None if connect is None else connect()

"""Nodes that run in this process and have no socket: the test kit's node, and those of a simulated cluster."""

import contextlib
import itertools
import threading
from collections.abc import Callable, Iterator
from contextvars import ContextVar
from typing import Any, Final, NoReturn, Protocol

_NUMBERS: Final = itertools.count(1)
_LISTENERS: Final[dict[str, Callable[[], Any]]] = {}

IS_POLLING: Final = ContextVar("crdtmesh.is_polling", default=False)
"""True inside `polling`."""


class SimulatedProcess(Protocol):
    """What the SDK needs from the process of a simulated cluster in which it runs."""

    @property
    def label(self) -> str:
        """The process's name, which stands for the host name and the process id."""

    async def open_channel(self, address: str, timeout_s: float) -> Any:
        """Connects over the simulated network; see `connection.open_channel`."""

    def observe(self, stream: Any) -> None:
        """Makes the calls of a new `NodeStream` appear in the story and attract faults."""

    def refuse(self, what: str, remedy: str) -> NoReturn:
        """Fails the test, because it has used something that is not simulated."""


class _Running(threading.local):
    process: SimulatedProcess | None = None


running: Final = _Running()
"""Its `process` is the simulated process whose code this thread is running, or None."""


@contextlib.contextmanager
def polling() -> Iterator[None]:
    """Marks the timers of a block as periodic checks, which do not keep a simulated cluster from skipping idle time."""
    IS_POLLING.set(True)
    try:
        yield
    finally:
        IS_POLLING.set(False)  # not `reset`, which fails if the garbage collector ends the block in another context


@contextlib.contextmanager
def listening(connect: Callable[[], Any]) -> Iterator[str]:
    """Yields a new address, whose clients get their channels from `connect`."""
    address = f"unix:crdtmesh-test-kit-{next(_NUMBERS)}"
    _LISTENERS[address] = connect
    try:
        yield address
    finally:
        del _LISTENERS[address]


async def channel_to(address: str, timeout_s: float) -> Any:
    """Returns a new channel to the node in this process that has this address, or None if there is no such node.

    Raises:
        NotConnected: a simulated node did not answer within `timeout_s` seconds.
    """
    if (connect := _LISTENERS.get(address)) is not None:
        return connect()
    process = running.process
    return None if process is None else await process.open_channel(address, timeout_s)

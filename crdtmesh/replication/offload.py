"""Offloading: how the I/O-free state machines (cores) run expensive work in a worker thread.

Creating, encoding, decoding or joining 100,000 elements takes up to a second, during which a node could not respond.
Such work is therefore split into three steps:

1. On the event loop, a component creates an `OffloadedWork` with copies of the current entries, and emits it.
2. The driver calls `work` in a thread. This changes no shared state.
3. Back on the loop, the driver calls `use` through `Replica.worked`. A result that changes entries is used only if the
   entries have not changed since step 1. Otherwise the work is repeated, and as a last resort it runs on the loop.

A replica therefore reaches the same state with and without a thread. Work is offloaded if it is large
(`ReplicationOptions.is_large`), or has many operations or dots.
"""

from collections.abc import Callable
from typing import Final

from mypy_extensions import mypyc_attr


@mypyc_attr(allow_interpreted_subclasses=True)
class OffloadedWork:
    """CPU-heavy work. The replica emits this object as an event, which asks its driver to run it in a thread."""

    __slots__ = ()

    def work(self) -> None:
        """Does the expensive part, on copies. Runs in a worker thread."""
        raise NotImplementedError

    def use(self) -> None:
        """Applies the result, on the event loop. Also called if `work` raised and left no result."""
        raise NotImplementedError

    def changes_state(self) -> bool:
        """Returns True if `use` may write or send state, which is not allowed after the disk has failed."""
        return True


class DeferredMessage(OffloadedWork):
    """A message to a peer, or a reply to a caller, that is encoded in a worker thread.

    It is encoded from copies of the state, so it may be out of date when it is sent. To the receiver this looks like a
    delay in transit.

    Args:
        encode: produces the bytes from copies of the state.
        send: receives the bytes, or None if `encode` raised.
        is_answer: True for a reply to a caller. It is delivered even after a disk failure, so that the caller learns of
            the failure just as with a small read.
    """

    __slots__ = ("_body", "_encode", "_is_answer", "_send")

    def __init__(
        self, encode: Callable[[], bytes], send: Callable[[bytes | None], None], *, is_answer: bool = False
    ) -> None:
        self._encode: Final = encode
        self._send: Final = send
        self._is_answer: Final = is_answer
        self._body: bytes | None = None

    def work(self) -> None:
        """Encodes the message."""
        self._body = self._encode()

    def use(self) -> None:
        """Sends the message."""
        self._send(self._body)

    def changes_state(self) -> bool:
        """Returns True for a message to a peer, because such a message reveals state."""
        return not self._is_answer

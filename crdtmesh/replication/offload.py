"""Work beside the loop: the one way in which the cores have something long done.

To make, encode, read or join 100,000 elements takes up to a second, in which a node would answer nobody. So such work
has three steps:

1. On the loop a part of the replica makes an `OffloadedWork`, with copies of the entries as they are now, and emits it.
2. The driver calls `work` in a thread. It changes nothing that others see.
3. Back on the loop the driver calls `use`, by `Replica.worked`. A result that changes entries is taken if they are
   still as they were; else the work is done again, in its turn at the latest.

So a replica does the same with and without a thread. `ReplicationOptions.is_long` says which work is long.
"""

from collections.abc import Callable
from typing import Final

from mypy_extensions import mypyc_attr


@mypyc_attr(allow_interpreted_subclasses=True)
class OffloadedWork:
    """Long work, and an event of a replica that asks its driver for a thread."""

    __slots__ = ()

    def work(self) -> None:
        """Does the long part, on copies; in a thread."""
        raise NotImplementedError

    def use(self) -> None:
        """Takes the result, on the loop; also where `work` has raised, and left none."""
        raise NotImplementedError

    def changes_state(self) -> bool:
        """Whether `use` may write or send state, which a replica whose disk has failed must not."""
        return True


class DeferredMessage(OffloadedWork):
    """A message to a peer, or an answer to a caller, that is yet to be encoded.

    Its content is true of the moment when it was noted, as with every message that was on its way for a while.

    Args:
        encode: makes the bytes, of copies.
        send: takes the bytes; None if `encode` has raised.
        is_answer: it is for a caller, who learns in any case that the disk has failed, as after a short read.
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
        """Encodes it."""
        self._body = self._encode()

    def use(self) -> None:
        """Sends it."""
        self._send(self._body)

    def changes_state(self) -> bool:
        """A message tells a peer of state."""
        return not self._is_answer

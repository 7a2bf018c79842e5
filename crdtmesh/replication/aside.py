"""Work beside the loop: the one way in which the cores have something long done.

To make, encode, read or join 100,000 elements takes up to a second, in which a node would answer nobody. So such work
has three steps:

1. On the loop a part of the replica makes an `Aside`, with copies of the entries as they are now, and emits it.
2. The driver calls `work` in a thread. It changes nothing that others see.
3. Back on the loop the driver calls `use`, by `Replica.worked`. The result is taken if its entries are still as they
   were; else the work is done again, in its turn at the latest.

So a replica does the same with and without a thread. Without `apart_bytes_min` in its options it emits none.
"""

from typing import Final

from mypy_extensions import mypyc_attr

LONG_BYTES_MIN: Final = 16 * 1024
"""A longer entry, row or request takes more than some milliseconds to read or write."""


@mypyc_attr(allow_interpreted_subclasses=True)
class Aside:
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

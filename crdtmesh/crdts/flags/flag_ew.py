"""EWFlag: an enable-wins flag, initially off.

State: a DotSet of enables, stored as a DotFun with an unused payload. `enable` adds a fresh dot and supersedes the dots
that it has seen; `disable` only supersedes them.
Join: that of DotSet. Value: on if and only if a dot is live.

Conflicts: an enable wins over a concurrent disable. Enabling a flag that is on produces a delta, because it must
survive concurrent disables. Disabling a flag that is off is a no-op. Removing the key is a disable. A disable leaves
only the dots in the context. An operation costs O(concurrent enables).

Source: Almeida, Shoker, Baquero 2018, section 7.4.
"""

from collections.abc import Mapping
from typing import ClassVar, Final

from crdtmesh.crdts.core.base import Delta, Mutation
from crdtmesh.crdts.core.codec import Reader, Writer
from crdtmesh.crdts.core.dot_funs import DotFunType, written
from crdtmesh.crdts.core.dots import Dot
from crdtmesh.crdts.core.operations import Operation

FlagStore = dict[Dot, bool]


class EWFlag(DotFunType[bool]):
    """An enable-wins flag: an enable wins over a concurrent disable.

    ```
    both read on
    A   enable() ───┐
                    ├─ sync ─  both read on
    B   disable() ──┘
    ```

    - `enable()`: turns it on; this wins over concurrent disables, even if it was already on
    - `disable()`: cancels the enables that it has seen; no effect if the flag is off

    Reads as true or false; false at first. It is on if and only if some enable happened that no disable has seen.
    Nothing is kept after a disable. Removing the key is a disable. If a disable should win, use `DWFlag`.
    """

    name: ClassVar[str] = "EWFlag"
    operations: ClassVar[Mapping[str, tuple[str, ...]]] = {"enable": (), "disable": ()}
    removal: ClassVar[str] = "disable"

    def _write(self, store: FlagStore, operation: Operation, mutation: Mutation) -> Delta[FlagStore] | None:
        return written(mutation, True, list(store))

    def value(self, store: FlagStore) -> bool:
        """Whether the flag is on."""
        return bool(store)

    def _write_payload(self, writer: Writer, payload: bool) -> None:
        """Writes nothing, because the presence of the dot is the only information."""

    def _read_payload(self, reader: Reader, dot: Dot) -> bool:
        return True


EW_FLAG: Final = EWFlag()
"""The data type's only instance."""

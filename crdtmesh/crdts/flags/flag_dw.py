"""DWFlag: a disable-wins flag, initially off.

State: DotFun from dot to the operation, True for an enable. Both operations add a fresh dot and supersede all dots that
they have seen.
Join: that of DotFun. Value: on if and only if an enable is live and no disable is.

Conflicts: a disable wins over a concurrent enable. Both operations produce a delta even if the value does not change,
so disabling a flag that is off still overrides concurrent enables. `reset`, and the removal of the key, drop the dots
that they have seen but do not act as a disable: a concurrent enable survives.

A disabled flag keeps the dot of the disable until an enable or a reset supersedes it. An operation costs O(siblings).

Source: AntidoteDB's `flag_dw`.
"""

from collections.abc import Mapping
from typing import ClassVar, Final

from crdtmesh.crdts.core.base import Delta, Mutation
from crdtmesh.crdts.core.codec import Reader, Writer
from crdtmesh.crdts.core.dot_funs import DotFunType, written
from crdtmesh.crdts.core.dots import Dot
from crdtmesh.crdts.core.operations import Operation

FlagStore = dict[Dot, bool]


class DWFlag(DotFunType[bool]):
    """A disable-wins flag: a disable wins over a concurrent enable.

    ```
    A   enable() ───┐
                    ├─ sync ─  both read off
    B   disable() ──┘
    ```

    - `enable()`: turns it on, and cancels the disables that it has seen
    - `disable()`: turns it off, and wins over concurrent enables, even if it was already off
    - `reset()`: removes the operations that it has seen, but does not override concurrent enables

    Reads as true or false; false at first. It is on if there is a current enable and no current disable. An operation
    replaces the operations that it has seen, so a later enable turns the flag on again. An enable concurrent with a
    `reset` survives. A flag that is off keeps a dot until it is enabled or reset. Removing the key does what `reset`
    does.
    """

    name: ClassVar[str] = "DWFlag"
    operations: ClassVar[Mapping[str, tuple[str, ...]]] = {"enable": (), "disable": (), "reset": ()}
    removal: ClassVar[str] = "reset"

    def _write(self, store: FlagStore, operation: Operation, mutation: Mutation) -> Delta[FlagStore] | None:
        return written(mutation, operation.name == "enable", list(store))

    def value(self, store: FlagStore) -> bool:
        """Whether the flag is on."""
        return bool(store) and all(store.values())

    def _write_payload(self, writer: Writer, payload: bool) -> None:
        writer.integer(int(payload))

    def _read_payload(self, reader: Reader, dot: Dot) -> bool:
        return reader.integer(1) == 1


DW_FLAG: Final = DWFlag()
"""The data type's only instance."""

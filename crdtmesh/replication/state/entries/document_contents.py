"""Holds back the contents of Yjs documents that a member of an unfinished upgrade could not store."""

# previous release: it takes these contents for malformed data. This module goes with it.

from collections.abc import Sequence
from typing import Protocol

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.errors import CodecError
from crdtmesh.crdts.yjs.yjs_portable import needs_this_release
from crdtmesh.crdts.yjs.yjs_updates import ROOTS_MAX, parse
from crdtmesh.replication.errors import LimitExceeded


class Gate(Protocol):
    """The runtime's `UpgradeGate`."""

    is_latched: bool

    def latch(self) -> None:
        """Opens the gate permanently, and raises the store's format with the next disk write."""

    def refusal(self, feature: str) -> str | None:
        """Returns why a request for `feature` is refused. Otherwise latches the gate, and returns None."""


def require_readable(operations: Sequence[Operation], gate: Gate) -> None:
    """Checks that all members can read what these operations write to a Yjs document.

    Raises:
        LimitExceeded: a member must be upgraded first. Nothing was changed.
    """
    if gate.is_latched:
        return
    for operation in operations:
        if _needs_gate(operation) and (refusal := gate.refusal("a rare Yjs value")):
            raise LimitExceeded(refusal)


def _needs_gate(operation: Operation) -> bool:
    data = operation.arguments[0] if operation.arguments else None
    if not isinstance(data, bytes | bytearray | memoryview):
        return False
    try:
        return needs_this_release(parse(bytes(data), roots_max=ROOTS_MAX))
    except CodecError:
        return False  # the data type reports it

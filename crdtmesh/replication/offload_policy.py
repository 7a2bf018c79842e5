"""Decides which work of a local update is too slow for the event loop, and must run in a worker thread."""

from collections.abc import Iterable, Mapping
from contextlib import suppress
from typing import Final

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.errors import InvalidOperation
from crdtmesh.crdts.json.json_document import JSON_DOCUMENT
from crdtmesh.crdts.json.json_edits import find, steps_of
from crdtmesh.crdts.json.json_tree import Node
from crdtmesh.crdts.removals import empties
from crdtmesh.replication.kernel import Kernel
from crdtmesh.replication.offloaded_updates import OFFLOAD_OPERATIONS_MIN
from crdtmesh.replication.state.entries.entry_sizes import is_measured, length_of
from crdtmesh.replication.state.entries.large_pieces import DOCUMENT_TYPE
from crdtmesh.replication.state.entries.offloaded_packing import OffloadedPacking
from crdtmesh.replication.state.entries.operation_sizes import size_of
from crdtmesh.replication.update import Part, Update

# A thread works on a copy, and the copy of a JSON document has to build its own tree. So a batch stays on the loop if
# the document has far more parts, or filling it in batches would take quadratic time. This many take about 40 ms.
_JSON_OPERATIONS_MAX: Final = 512
_JSON_PARTS_PER_OPERATION: Final = 16
# The most parts that a batch on the loop may remove in all, which takes about as long.
_JSON_REMOVALS_MAX: Final = 8_000


class OffloadPolicy:
    """Inspects updates before they are applied. `offloaded_updates` does the work in the thread."""

    def __init__(self, kernel: Kernel) -> None:
        self._kernel: Final = kernel
        self._systems: Final = kernel.systems

    def should_offload(self, parts: Iterable[Part]) -> bool:
        """Returns True if an update should run in a thread, because it is large or does heavy work on a large entry."""
        options = self._kernel.options
        if not options.offload_bytes_min:
            return False
        for key, operations in parts:
            is_json = key.type_name == JSON_DOCUMENT.name
            entry = self._systems.entry(key) if is_json or any(map(empties, operations)) else None
            part_count = JSON_DOCUMENT.count_parts(entry.store) if is_json and entry is not None else 0
            operations_max = max(
                OFFLOAD_OPERATIONS_MIN, min(part_count // _JSON_PARTS_PER_OPERATION, _JSON_OPERATIONS_MAX)
            )
            if len(operations) > operations_max or options.is_large(size_of(operations)):
                return True
            if entry is None or not options.is_large(length_of(entry)):
                continue
            if not is_json or any(JSON_DOCUMENT.takes_long(entry.store, each) for each in operations):
                return True
            if sum(_count_removed(entry.store.root, each) for each in operations) > _JSON_REMOVALS_MAX:
                return True
        return False

    def unmeasured(self, update: Update) -> list[OffloadedPacking]:
        """Returns tasks that measure an update's large entries in a worker thread, by encoding them.

        An entry is included if the update may take it past a size limit. Once it is encoded, checking the limit on the
        event loop is O(1).
        """
        found: list[OffloadedPacking] = []
        for key, operations in update.parts:
            shard = self._systems.find_for(key)
            entry = None if shard is None else shard.entries.find(key[1:])
            if shard is None or entry is None or entry.row or key.type_name == DOCUMENT_TYPE:
                continue
            if self._kernel.options.is_large(entry.size_bytes) and is_measured(entry, size_of(operations)):
                found.append(OffloadedPacking(entry, shard.table))
                found[-1].begin()
        return found


def _count_removed(root: Node, operation: Operation) -> int:
    """Returns how many parts of a JSON document an operation would delete or replace."""
    if operation.name not in {"delete", "set", "update"} or not operation.arguments:
        return 0
    with suppress(InvalidOperation):  # it is raised again when the operation is applied
        steps, fields = steps_of(operation.arguments[0]), operation.arguments[-1]
        paths = [steps]
        if operation.name == "update" and isinstance(fields, Mapping):
            paths = [steps_of([*steps, key]) for key in fields]
        return sum(node.weight for path in paths if (node := find(root, path)) is not None)
    return 0

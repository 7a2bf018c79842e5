"""Splits the operations that restore an entry into updates that a node accepts."""

from collections.abc import Iterable, Sequence
from typing import Final

from crdtmesh.crdts import registry
from crdtmesh.crdts.core.conditions import IF_MISSING, IF_PART_MISSING, part_of
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.replication.options import OPERATIONS_PER_UPDATE_MAX

UPDATE_BYTES: Final = 1 << 20
"""The operations of an entry are split into updates of about this size, which is well below a request's limit."""

# The most that one key or text may have in order to be written at once. With `UPDATE_BYTES`, it still fits a request.
_GROUP_BYTES_MAX: Final = 2 * UPDATE_BYTES

_OPERATIONS_MAX: Final = OPERATIONS_PER_UPDATE_MAX - 1  # one is the condition


def plain_updates(operations: Sequence[Operation]) -> list[list[Operation]]:
    """Returns updates without a condition."""
    return _packed([each] for each in operations)


def filling_updates(type_name: str, operations: Sequence[Operation]) -> list[list[Operation]] | None:
    """Returns updates that create an entry. Each replaces nothing, and may be repeated.

    Returns None if one key or text is too large for an update, because its condition would then skip the rest of it.
    """
    operations = [each for each in operations if each.name not in ("clear", "reset")]  # the entry is empty
    if type_name == "YDocument":  # a merge needs no condition
        return plain_updates(operations)
    data_type = registry.get(type_name)
    groups: dict[bytes | None, list[Operation]] = {}
    for operation in operations:
        groups.setdefault(part_of(data_type, operation), []).append(operation)
    if any(len(each) > _OPERATIONS_MAX or (each[1:] and _size(each) > _GROUP_BYTES_MAX) for each in groups.values()):
        return None
    condition = IF_MISSING if None in groups else IF_PART_MISSING
    return [[condition, *update] for update in _packed(groups.values())]


def if_missing(update: Sequence[Operation]) -> list[Operation]:
    """Returns an update that applies only if the whole entry is missing."""
    return [IF_MISSING, *(each for each in update if each not in (IF_MISSING, IF_PART_MISSING))]


def _packed(groups: Iterable[list[Operation]]) -> list[list[Operation]]:
    updates: list[list[Operation]] = []
    size_bytes = 0
    for group in groups:
        if not updates or size_bytes >= UPDATE_BYTES or len(updates[-1]) + len(group) > _OPERATIONS_MAX:
            updates.append([])
            size_bytes = 0
        updates[-1] += group
        size_bytes += _size(group)
    return updates


def _size(operations: Sequence[Operation]) -> int:
    return sum(len(ascii(each.arguments)) for each in operations)  # an estimate from above

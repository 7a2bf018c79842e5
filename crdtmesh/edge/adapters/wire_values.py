"""Counts the nested messages of a serialized protobuf message and their fields, without parsing it. No I/O.

The count is at most that of the parsed message. The exception is a map entry or a member of a oneof that a later one
replaces, which no encoder writes: it counts, because the parser allocates it.
"""

from collections.abc import Iterator
from itertools import accumulate
from typing import Final, TypeAlias

from google.protobuf.descriptor import Descriptor

_VARINT: Final = 0
_DELIMITED: Final = 2
_FIXED_SIZES: Final = {1: 8, 5: 4}
_GROUP_DEPTHS: Final = {3: 1, 4: -1}

# The singular fields of a message that have occurred, by number. A parser merges further occurrences into the first.
_Seen: TypeAlias = dict[int, "_Seen"]


def has_more_values(kind: Descriptor, payload: bytes, limit: int) -> bool:
    """Whether the count exceeds a limit. It stops there, or at malformed bytes, which are left to the parser."""
    try:
        return any(total > limit for total in accumulate(_counts(kind, memoryview(payload), {})))
    except IndexError, RecursionError:
        return False


def _counts(kind: Descriptor, data: memoryview, seen: _Seen) -> Iterator[int]:
    fields = kind.fields_by_number
    for number, content in _delimited_fields(data):
        field = fields.get(number)
        if field is None or (inner := field.message_type) is None:
            continue
        is_wrapper = inner.GetOptions().map_entry or inner.full_name == "google.protobuf.Any"
        if number not in seen:
            yield field.is_repeated + (0 if is_wrapper else len(inner.fields))
        yield from _counts(inner, content, {} if field.is_repeated else seen.setdefault(number, {}))


def _delimited_fields(data: memoryview) -> Iterator[tuple[int, memoryview]]:
    """Yields the number and content of each length-delimited field outside groups."""
    at = group_depth = 0
    while at < len(data):
        tag, at = _varint(data, at)
        number, wire_type = divmod(tag, 8)
        if wire_type == _VARINT:
            _, at = _varint(data, at)
        elif wire_type == _DELIMITED:
            size, start = _varint(data, at)
            at = start + size
            if not group_depth:
                yield number, data[start:at]
        else:
            at += _FIXED_SIZES.get(wire_type, 0)
            group_depth += _GROUP_DEPTHS.get(wire_type, 0)


def _varint(data: memoryview, at: int) -> tuple[int, int]:
    """Returns a number, and the position after it."""
    value = 0
    for shift in range(0, 70, 7):
        byte = data[at]
        at += 1
        value |= (byte & 0x7F) << shift
        if byte < 0x80:
            break
    return value, at

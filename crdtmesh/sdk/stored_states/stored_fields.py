"""Lists the stored fields that a state's class does not declare, and deletes those that a release has removed."""

from collections.abc import Callable, Iterator
from typing import Any, Final, NamedTuple

from crdtmesh.sdk.values.objects import NestedObject

# Protobuf's wire types.
_VARINT, _FIXED_64, _LENGTH_DELIMITED, _FIXED_32 = 0, 1, 2, 5
_FIXED_SIZES: Final = {_FIXED_64: 8, _FIXED_32: 4}


class StoredField(NamedTuple):
    """An unknown field. A field of a protobuf message is named by its number.

    Attributes:
        path: the names that lead to it, including its own, without list indexes and map keys.
        full_path: the same with the indexes and keys.
        may_block: a turn that replaces or moves its object may be refused, because that object has no `id`.
        encoded: the tag and value of a message's field.
    """

    path: tuple[str, ...]
    full_path: tuple[str | int, ...]
    may_block: bool
    encoded: bytes = b""


Selector = Callable[[StoredField], bool]
"""Is called with each unknown field, and returns whether to delete it."""


def filter_records(parent: NestedObject, is_dropped: Selector, names: tuple[str, ...] = ()) -> None:
    """Removes the selected unknown fields from the records within `parent`."""
    for record in parent.children:
        path = names if parent.kind is None else (*names, str(record.path[0]))
        may_block = bool(record.full_path) and not record.fields.get("id")
        for name in list(record.unknown):
            if is_dropped(StoredField((*path, name), (*record.full_path, name), may_block)):
                del record.unknown[name]
        filter_records(record, is_dropped, path)


def filter_message(descriptor: Any, data: bytes, is_dropped: Selector, path: tuple[str, ...] = ()) -> bytes:
    """Returns a valid serialized message without the selected unknown fields."""
    remaining = []
    for number, tag, content, whole in wire_fields(data):
        field = descriptor.fields_by_number.get(number)
        if field is None:
            own = (*path, str(number))
            is_extension = any(start <= number < end for start, end in descriptor.extension_ranges)
            if not number or is_extension or not is_dropped(StoredField(own, own, may_block=bool(path), encoded=whole)):
                remaining.append(whole)
        elif field.message_type is not None and content is not None:
            inner_path = path if descriptor.GetOptions().map_entry else (*path, field.name)
            inner = filter_message(field.message_type, content, is_dropped, inner_path)
            remaining.append(tag + _varint(len(inner)) + inner)
        else:
            remaining.append(whole)
    return b"".join(remaining)


def unknown_in(state: Any) -> list[StoredField]:
    """Returns the unknown fields within a `Record` or a protobuf message. Any other value has none."""
    found: list[StoredField] = []

    def collect(field: StoredField) -> bool:
        found.append(field)
        return False

    if isinstance(state, NestedObject):
        filter_records(state, collect)
    elif hasattr(state, "DESCRIPTOR"):
        filter_message(state.DESCRIPTOR, state.SerializePartialToString(), collect)
    return found


def without_inherited(data: bytes, previous: Any, event: Any) -> bytes:
    """Returns a serialized state without the unknown fields that the previous message has, and the event has not."""
    inherited = {each.encoded for each in unknown_in(previous)} - {each.encoded for each in unknown_in(event)}
    return filter_message(previous.DESCRIPTOR, data, lambda field: field.encoded in inherited)


def wire_fields(data: bytes) -> Iterator[tuple[int, bytes, bytes | None, bytes]]:
    """Yields each field's number, its tag, its content if it is length-delimited, and all of its bytes."""
    start = 0
    while start < len(data):
        tag, tag_end = _read_varint(data, start)
        wire_type, content = tag & 7, None
        if wire_type == _VARINT:
            _, end = _read_varint(data, tag_end)
        elif wire_type == _LENGTH_DELIMITED:
            size, content_start = _read_varint(data, tag_end)
            end = content_start + size
            content = data[content_start:end]
        elif wire_type in _FIXED_SIZES:
            end = tag_end + _FIXED_SIZES[wire_type]
        else:  # a group of proto2, which is kept with all that follows it
            tag, end = 0, len(data)
        yield tag >> 3, data[start:tag_end], content, data[start:end]
        start = end


def wire_field(number: int, content: bytes) -> bytes:
    """Serializes a length-delimited field with any number."""
    return _varint(number << 3 | _LENGTH_DELIMITED) + _varint(len(content)) + content


def _read_varint(data: bytes, start: int) -> tuple[int, int]:
    end = start
    while data[end] >= 0x80:
        end += 1
    return sum((byte & 0x7F) << 7 * index for index, byte in enumerate(data[start : end + 1])), end + 1


def _varint(number: int) -> bytes:
    return bytes([number]) if number < 0x80 else bytes([number & 0x7F | 0x80]) + _varint(number >> 7)

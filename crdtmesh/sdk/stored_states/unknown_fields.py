"""Preserves the fields of a stored state that its class does not declare, because another release has added them.

Handlers never see these fields. They are set aside when the state is read, and put back when it is written.
"""

import copy
from typing import Any

from crdtmesh.sdk.stored_states.object_matching import Unplaceable, is_edited_copy, origins, warn_of_guess
from crdtmesh.sdk.values.objects import WHOLE, NestedObject, is_read_by_validator, path_text, records_in
from crdtmesh.wire import payloads
from crdtmesh.wire.new_fields import has_unknown_fields


class UnknownFields:
    """The unknown fields of a state that has none. Subclasses hold those of other states.

    Attributes:
        paths: where they are, such as `lines[0].note`.
        type_url: the type URL to store, if they contain classes whose versions must be preserved too.
    """

    paths: tuple[str, ...] = ()
    type_url = ""

    def restore(self, value: Any, data: bytes) -> bytes:
        """Returns `data`, the encoding of the new state `value`, with the unknown fields put back.

        Raises:
            Unplaceable: it is unclear where a field belongs.
        """
        del value
        return data


class UnknownJsonFields(UnknownFields):
    """The unknown fields of a dataclass, TypedDict, Pydantic model or dict, and the objects that they belong to."""

    def __init__(self, annotation: Any, before: NestedObject) -> None:
        self._annotation = annotation
        self._before = before
        self.paths = tuple(map(path_text, before.all_unknown))

    def restore(self, value: Any, data: bytes) -> bytes:
        """See `UnknownFields.restore`."""
        written = payloads.decode(payloads.JSON_TYPE_URL, data)
        after = records_in(self._annotation, value, written)
        for new, old in origins(self._before, after).items():
            for name, item in old.unknown.items():
                if not is_read_by_validator(new, new.fields | {name: item}, name):
                    new.fields.setdefault(name, item)
        after.update_embedded()
        return payloads.encode_object(after.fields[WHOLE])[1]


class UnknownMessageFields(UnknownFields):
    """The unknown fields of a protobuf message. Protobuf preserves them only while a message is changed in place."""

    paths = ("(protobuf fields)",)

    def __init__(self, message: Any) -> None:
        self._before = copy.deepcopy(message)

    def restore(self, value: Any, data: bytes) -> bytes:
        """See `UnknownFields.restore`."""
        after = type(value).FromString(data)
        _carry_over(self._before, after)
        return bytes(after.SerializeToString(deterministic=True))


def _own_unknown(message: Any) -> bytes:
    rest = copy.deepcopy(message)
    for field in rest.DESCRIPTOR.fields:
        rest.ClearField(field.name)
    return bytes(rest.SerializePartialToString())


def _carry_into_part(name: str, before: Any, after: Any) -> None:
    """Like `_carry_over`, for a nested message, which the handler may have replaced with an unrelated one."""
    old, new = ({field.name: item for field, item in each.ListFields()} for each in (before, after))
    if old.get("id"):
        if old["id"] != new.get("id"):
            return
    elif _own_unknown(before) and not _own_unknown(after) and old != new:
        if not is_edited_copy(old, new, has_moved=False):
            raise Unplaceable(name)
        warn_of_guess(before.DESCRIPTOR.name)
    _carry_over(before, after)


def _carry_over(before: Any, after: Any) -> None:
    if not _own_unknown(after):
        after.MergeFromString(_own_unknown(before))
    present = dict(after.ListFields())
    for field, old in before.ListFields():
        if field.message_type is None or field not in present:
            continue
        new = present[field]
        if hasattr(old, "DESCRIPTOR"):
            _carry_into_part(field.name, old, new)
        elif field.message_type.GetOptions().map_entry:
            for key in old:
                if key in new and hasattr(old[key], "DESCRIPTOR"):
                    _carry_into_part(field.name, old[key], new[key])
        else:
            had, has = sum(map(has_unknown_fields, old)), sum(map(has_unknown_fields, new))
            if has < had and len(new) - has > len(old) - had:  # a new item may be a rebuilt one
                raise Unplaceable(field.name)

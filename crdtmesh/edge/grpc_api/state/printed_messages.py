"""Lets any client write back an actor's protobuf state as `state get` prints it: with its fields beside `base64`.

The runtime accepts only the bytes, because it has no types. The fields are removed only after it has refused them,
because a register of no actor keeps a value that merely looks like a message.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from typing import Any, Final, TypeAlias

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.json_output import json_form
from crdtmesh.edge.grpc_api.calls.failures import Failed
from crdtmesh.replication.update import Update
from crdtmesh.runtime.definition import OPAQUE_TYPE
from crdtmesh.runtime.errors import ErrorCode

AsBytes: TypeAlias = Callable[[Mapping[str, Any]], Awaitable[dict[str, Any]]]
"""Returns a printed message without its fields. Raises `ValueError` if they differ from its bytes."""

BYTES_KEY: Final = b"base64"
"""A serialized request without these bytes has no printed message."""

_ENVELOPE: Final = frozenset({"@type", "base64"})


async def without_fields(refused: Update, as_bytes: AsBytes) -> Update | None:
    """Returns the update with only the bytes of its printed messages; None if it has none with fields.

    Raises:
        Failed: the fields were edited, so writing the bytes would lose that change.
    """
    parts, is_changed = refused.parts, False
    for index, (key, operations) in enumerate(parts):
        if key.type_name == OPAQUE_TYPE and any(map(_has_fields, operations)):
            parts[index] = (key, [await _reduced(each, as_bytes) if _has_fields(each) else each for each in operations])
            is_changed = True
    return refused.with_parts(parts, refused.inside) if is_changed else None


def _has_fields(operation: Operation) -> bool:
    value = operation.arguments[-1] if operation.arguments else None
    return isinstance(value, Mapping) and value.keys() - {"@tags"} > _ENVELOPE


async def _reduced(operation: Operation, as_bytes: AsBytes) -> Operation:
    *others, value = operation.arguments
    printed: Any = json_form(value)
    try:
        return Operation(operation.name, (*others, await as_bytes(printed)))
    except ValueError as error:
        raise Failed(ErrorCode.INVALID_OPERATION, str(error)) from None

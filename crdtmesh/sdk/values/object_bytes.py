"""The bytes in a CRDT's record, such as a Go struct's `[]byte`, where the class declares text for them.

Such a field gets base64, as it does in a single-writer state. So does each field of a Pydantic model, because a model
is validated from JSON text.
"""

from collections.abc import Iterator, Mapping
from typing import Any

from crdtmesh.sdk.values.mismatch import Mismatch
from crdtmesh.wire.model_notes import SCALARS, children_of
from crdtmesh.wire.payloads import base64_text


def bytes_in(value: Any) -> Iterator[bytes]:
    """Yields the bytes at any depth of plain data or an object."""
    if type(value) is bytes:
        yield value
    elif type(value) not in SCALARS:
        for child in children_of(value).values():
            yield from bytes_in(child)


def check_decoded(model: Any, stored: set[bytes]) -> None:
    """Refuses a model whose plain `bytes` field holds the base64 text of stored bytes, instead of those bytes."""
    texts = {base64_text(each).encode() for each in stored} - stored
    if not texts.isdisjoint(bytes_in(model)):
        raise Mismatch(f"{type(model).__name__} would read stored bytes as their base64 text; declare Base64Bytes")


def with_stored_bytes(fields: Any, stored: Any) -> Any:
    """Returns the fields to write. Base64 text that a handler has left alone is the stored bytes again."""
    if type(stored) is bytes:
        return stored if type(fields) is str and fields == base64_text(stored) else fields
    if isinstance(fields, dict) and isinstance(stored, Mapping):
        return {key: with_stored_bytes(item, stored.get(key)) for key, item in fields.items()}
    if isinstance(fields, list) and isinstance(stored, list | tuple):
        return [*map(with_stored_bytes, fields, stored), *fields[len(stored) :]]
    return fields

"""Checks the rows of a file as a node would, so that a bad file writes nothing."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, NamedTuple

from crdtmesh.common.entry_keys import entry_key
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.errors import InvalidOperation
from crdtmesh.crdts.maps.row import ROW_TYPE, encode_row
from crdtmesh.replication.options import KEY_BYTES_MAX
from crdtmesh.sdk.entries.many_updates import encoded_update


class BadFile(ValueError):
    """A file can't be imported. The message names the line, the cause and the remedy."""


class FileRow(NamedTuple):
    """The fields of a row, and the line on which it begins."""

    line: int
    fields: dict[str, Any]


def insertions(rows: Iterable[FileRow], table: str, key: str, if_exists: str) -> Iterable[tuple[int, bytes]]:
    """Yields the line of each row, and its serialized update.

    Raises:
        BadFile: a node would refuse a row, or two rows have the same key.
    """
    lines: dict[str, int] = {}
    for line, fields in rows:
        try:
            name = _name(fields, table, key)
            encode_row(fields)
            update = encoded_update(entry_key(name, table), ROW_TYPE, [Operation("insert", (fields, None, if_exists))])
        except InvalidOperation as error:
            raise BadFile(f"line {line}: {error}") from None
        if (first := lines.setdefault(name, line)) != line:
            raise BadFile(f"line {line}: the key {name!r:.64} is also in line {first}; each row needs its own key")
        yield line, update


def _name(fields: dict[str, Any], table: str, key: str) -> str:
    if key not in fields:
        raise InvalidOperation(f"no field {key!r:.64} among {', '.join(fields):.200}; name the key with --key")
    if "" in fields:
        raise InvalidOperation("a field has no name")
    value = fields[key]
    if value in (None, ""):
        raise InvalidOperation(f"the key {key!r:.64} is empty")
    if type(value) not in (str, int):
        raise InvalidOperation(f"expected text or an integer as the key {key!r:.64}, got {value!r:.64}")
    name = str(value)
    if "\0" in name or len(entry_key(name, table).encode(errors="replace")) > KEY_BYTES_MAX:
        limit = KEY_BYTES_MAX - len(entry_key(" ", table).encode()) + 1
        raise InvalidOperation(f"expected a key of at most {limit} bytes without NUL, got {name!r:.64}")
    return name

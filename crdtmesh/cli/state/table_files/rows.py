"""Checks the rows of a file as a node would, so that a bad file writes nothing."""

import re
import shlex
from collections.abc import Iterable, Iterator, Mapping
from typing import Any, NamedTuple

from crdtmesh.common.entry_keys import entry_key
from crdtmesh.common.row_schemas import has_path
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


def type_option(column: str, kind: str) -> str:
    """Returns the option that gives a column a type, as a shell needs it."""
    return shlex.join(["--type", f"{column}={kind}"])


def fitting(rows: Iterable[FileRow], key: str, stored_key: str, stored: Mapping[str, Any]) -> Iterator[FileRow]:
    """Yields the rows, after comparing their names with those of a row in the table.

    Raises:
        BadFile: the table has another key, so each row would be there twice. Or a field is spelled differently, so
            programs would not see its values.
    """
    if str(stored.get(key)) != stored_key:
        for name in (name for name, value in stored.items() if type(value) in (str, int) and str(value) == stored_key):
            raise BadFile(f"the key of the table's rows is {name!r:.64}, not {key!r:.64}; name it with --key")
    spellings = {_letters(name): name for name in stored}
    for row in rows:
        for name in sorted(row.fields.keys() - stored.keys()):
            if (other := spellings.get(_letters(name))) is not None and other not in row.fields:
                raise BadFile(f"line {row.line}: the table has the field {other!r:.64}; rename {name!r:.64} to that")
        yield row


def having(rows: Iterable[FileRow], names: Iterable[str]) -> Iterator[FileRow]:
    """Yields the rows. Raises `BadFile` after the last one if none has a field that `--type` names."""
    absent, is_empty = set(names), True
    for row in rows:
        absent, is_empty = {name for name in absent if not has_path(row.fields, name)}, False
        yield row
    if absent and not is_empty:
        raise BadFile(f"--type names {min(absent)!r:.64}, but no row has that field")


def _letters(name: str) -> str:
    return re.sub(r"[\s_-]", "", name).casefold()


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
        if (first := lines.get(name)) is not None:
            raise BadFile(f"line {line}: the key {name!r:.64} is also in line {first}; each row needs its own key")
        lines[name] = line
        yield line, update


def _name(fields: dict[str, Any], table: str, key: str) -> str:
    if key not in fields:
        raise InvalidOperation(f"no field {key!r:.64} among {', '.join(fields):.200}; name the key with --key")
    if "" in fields:
        raise InvalidOperation("a field has no name")
    if any(name[0] == "\0" for name in fields):
        raise InvalidOperation("the name of a field begins with NUL")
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

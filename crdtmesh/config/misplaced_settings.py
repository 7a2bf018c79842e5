"""Finds settings that were appended to a settings file below a table, where TOML makes them entries of that table."""

from __future__ import annotations

import dataclasses
import tomllib
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

from crdtmesh.common.text_files import UnreadableText, decode
from crdtmesh.config.settings import NodeConfig


def misplaced_settings(file: Path | None) -> list[str]:
    """Returns a warning for each such setting. It is no error, because a key or a system may have that name."""
    try:
        document = {} if file is None else tomllib.loads(decode(file.read_bytes()))
    except (OSError, UnreadableText, tomllib.TOMLDecodeError):  # `sources.load` reports it
        return []
    settings = {field.name for field in dataclasses.fields(NodeConfig)}
    return [
        f"config file {file}: {name} is below [{table}], so it is an entry of that table and no setting; "
        "put settings before the first table"
        for table, name in _table_entries(document)
        if name in settings
    ]


def _table_entries(values: Mapping[str, Any], table: str = "") -> Iterator[tuple[str, str]]:
    for name, value in values.items():
        if isinstance(value, Mapping):
            yield from _table_entries(value, f"{table}.{name}" if table else name)
        elif table:
            yield table, name

"""OpenTelemetry's environment variables, where its Python library rejects values that the specification allows."""

import contextlib
import os
from collections.abc import Iterator, Mapping
from typing import Final

_COMPRESSIONS: Final = ("OTEL_EXPORTER_OTLP_TRACES_COMPRESSION", "OTEL_EXPORTER_OTLP_COMPRESSION")
_QUEUE_SIZE: Final = "OTEL_BSP_MAX_QUEUE_SIZE"
_BATCH_SIZE: Final = "OTEL_BSP_MAX_EXPORT_BATCH_SIZE"
_EXPORT_TIMEOUT: Final = "OTEL_BSP_EXPORT_TIMEOUT"

# The defaults of the specification.
_SIZES: Final = {_QUEUE_SIZE: 2048, _BATCH_SIZE: 512}


@contextlib.contextmanager
def as_the_library_expects() -> Iterator[None]:
    """Replaces such values during the block, because the library reads them from the environment itself."""
    changes = _changes(os.environ)
    before = {name: os.environ.get(name) for name in changes}
    _set(changes)
    try:
        yield
    finally:
        _set(before)


def _changes(given: Mapping[str, str]) -> dict[str, str | None]:
    """Returns the variables to change, with None for those to unset."""
    values = {name: value.strip().lower() for name, value in given.items() if name.startswith("OTEL_")}
    changes: dict[str, str | None] = {name: None for name, value in values.items() if not value}  # empty means unset
    if next(filter(None, map(values.get, _COMPRESSIONS)), "") == "none":
        changes.update(dict.fromkeys(_COMPRESSIONS))
    if values.get(_EXPORT_TIMEOUT) == "0":  # no limit, which the library never applies anyway
        changes[_EXPORT_TIMEOUT] = None
    queue_size, batch_size = (_size(values, name) for name in (_QUEUE_SIZE, _BATCH_SIZE))
    if batch_size > queue_size:
        changes[_BATCH_SIZE] = str(queue_size)
    return changes


def _size(values: Mapping[str, str], name: str) -> int:
    value = values.get(name, "")
    return int(value) if value.isdecimal() else _SIZES[name]


def _set(values: Mapping[str, str | None]) -> None:
    for name, value in values.items():
        if value is None:
            os.environ.pop(name, None)
        else:
            os.environ[name] = value

"""Declarative message formats: the fields of a body are listed once, for both encoding and decoding."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final, Generic, NamedTuple, TypeVar

from crdtmesh.crdts.core.dots import ReplicaTable
from crdtmesh.crdts.core.reader import Reader
from crdtmesh.crdts.core.writer import Writer

M = TypeVar("M")


class Field(NamedTuple):
    """The encoder and decoder of one value in a body. `read` raises `CodecError` for an invalid value."""

    write: Callable[[Writer, Any], None]
    read: Callable[[Reader], Any]


def integer(greatest: int) -> Field:
    """Returns a field for an integer from 0 to `greatest`."""
    return Field(lambda writer, value: writer.integer(value), lambda reader: reader.integer(greatest))


FLAG: Final = Field(lambda writer, value: writer.integer(int(value)), lambda reader: reader.integer(1) == 1)
CONTEXT: Final = Field(Writer.shard_context, Reader.shard_context)
BINARY: Final = Field(lambda writer, value: writer.binary(value), lambda reader: reader.binary())


def many(most: int, *fields: Field) -> Field:
    """Returns a field for a tuple of at most `most` items. If several fields are given, each item is a tuple too."""
    item: Any = fields[0] if len(fields) == 1 else Fields(lambda *values: values, *fields)

    def write(writer: Writer, values: Any) -> None:
        writer.integer(len(values))
        for value in values:
            item.write(writer, value)

    return Field(write, lambda reader: tuple([item.read(reader) for _ in range(reader.integer(most))]))


class Fields(Generic[M]):
    """Codec for a message that is a tuple of fields. Trailing tuple items that have no field are not encoded."""

    def __init__(self, make: Callable[..., M], *fields: Field) -> None:
        self._make = make
        self._fields = fields

    def write(self, writer: Writer, message: Any) -> None:
        """Writes the body."""
        for field, value in zip(self._fields, message, strict=False):
            field.write(writer, value)

    def read(self, reader: Reader) -> M:
        """Reads the body."""
        return self._make(*[field.read(reader) for field in self._fields])


def body_of(table: ReplicaTable, write: Callable[[Writer, M], None], message: M) -> bytes:
    """Returns the encoded body of a message."""
    writer = Writer(table)
    write(writer, message)
    return writer.finish()

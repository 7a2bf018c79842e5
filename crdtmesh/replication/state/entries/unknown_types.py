"""Entries of unknown types: a node stores, repairs and forwards entries even if it does not know their type.

Built-in types are encoded directly. Any other type, from a plugin package or a later version, is encoded in a sealed
envelope (`crdts.sealed`). A node that does not know the type stores the sealed content under its dots, so joins,
removals and repairs stay exact. It decodes the content once it is restarted with code that knows the type. A new
version of a type is a separate type with its own name, such as `ORSet.2`.
"""

from typing import Any

from crdtmesh.crdts import registry
from crdtmesh.crdts.core import deltas
from crdtmesh.crdts.core.codec import Reader, Writer
from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.crdts.core.dots import ReplicaTable
from crdtmesh.crdts.errors import UnknownType
from crdtmesh.crdts.sealed import Opaque, carried
from crdtmesh.replication.state.entries.events import AnyType


def type_of(name: str) -> AnyType:
    """Returns the data type with this name. An unknown name gets a placeholder that only stores and forwards data."""
    try:
        return registry.get(name)
    except UnknownType:
        return Opaque(name)


def write_store(writer: Writer, data_type: AnyType, store: Any) -> None:
    """Writes a CRDT's dot store. Its causal context must have been written first."""
    if registry.is_built_in(data_type.name):
        data_type.encode(store, writer)
        return
    is_bottom = data_type.is_bottom(store)
    writer.integer(int(is_bottom))
    if not is_bottom:
        carried(data_type.name).encode(store, writer)


def read_store(reader: Reader, data_type: AnyType) -> Any:
    """Reads a CRDT's dot store. Its causal context must have been read first.

    Raises:
        CodecError: the items are not a store of this type.
    """
    if registry.is_built_in(data_type.name):
        return data_type.decode(reader)
    if reader.integer(1):
        return data_type.bottom()
    return carried(data_type.name).decode(reader)


def canonical(data_type: AnyType, store: Any, table: ReplicaTable) -> bytes:
    """Returns bytes that are equal for equal stores on every node, whether or not the node knows the type.

    For a type that is not built in, only the dots are encoded. A node that does not know the type cannot encode the
    content canonically, and the dots are enough because each dot identifies exactly one content.
    """
    if registry.is_built_in(data_type.name):
        return deltas.encode_store(data_type, store, table)
    writer = Writer(table)
    writer.context(CausalContext(table, data_type.dots(store)))
    return writer.finish()


def encoded(data_type: AnyType, store: Any, context: CausalContext) -> bytes:
    """Encodes a causal context followed by a CRDT's dot store."""
    writer = Writer(context.table)
    writer.context(context)
    write_store(writer, data_type, store)
    return writer.finish()

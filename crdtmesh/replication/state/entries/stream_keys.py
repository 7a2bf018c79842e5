"""Recognises the hidden entries of streams, for the layers below `replication.streams`."""

from typing import Final

from crdtmesh.replication.state.entries.operation_ids import SEPARATOR

STREAM_MARK: Final = f"{SEPARATOR}stream"
"""Appended to a stream's name to form the key of its head. The keys of its blocks and operation ids begin with that."""

STREAM_TYPE: Final = "LWWMap"
"""The type of a stream's head and blocks."""

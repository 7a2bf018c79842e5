"""Recognises the hidden entries of streams, for the layers below `replication.streams`."""

from typing import Final

from crdtmesh.replication.hidden import companion_kinds

STREAM_MARK: Final[str] = companion_kinds.STREAM.mark
"""Appended to a stream's name to form the key of its head. The keys of its blocks and operation ids begin with that."""

STREAM_TYPE: Final[str] = companion_kinds.STREAM.type_name
"""The type of a stream's head and blocks."""

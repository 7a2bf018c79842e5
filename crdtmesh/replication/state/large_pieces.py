"""Large pieces of Yjs documents, which have rows of their own on disk: a checkpoint writes those that are new.

A piece never changes under its dot. So a document of 30 MiB in which somebody types costs its small pieces at a
checkpoint, and not 30 MiB.
"""

from collections.abc import Mapping
from typing import Any, Final

from crdtmesh.crdts.core.dots import Dot, ReplicaTable, replica_of
from crdtmesh.crdts.yjs.y_document import Updates
from crdtmesh.crdts.yjs.yjs_pieces import Piece
from crdtmesh.crdts.yjs.yjs_rewriting import FULL_BYTES
from crdtmesh.replication.state.entry import Entry

DOCUMENT_TYPE: Final = "YDocument"


def large_pieces(entry: Entry) -> dict[Dot, bytes]:
    """The pieces of an entry that get rows of their own; none for other types."""
    if entry.name.type_name != DOCUMENT_TYPE:
        return {}
    live: Mapping[Dot, Piece] = entry.store.live
    return {dot: piece.update for dot, piece in live.items() if len(piece.update) >= FULL_BYTES}


def with_pieces(store: Any, pieces: Mapping[Dot, bytes], table: ReplicaTable) -> Updates:
    """A document whose large pieces were read apart from it. They are as this node has written them."""
    live: dict[Dot, Piece] = {**store.live}
    live.update((dot, Piece(table.id_of(replica_of(dot)), data)) for dot, data in pieces.items())
    return Updates(live)

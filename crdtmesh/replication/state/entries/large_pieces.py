"""Large pieces (stored updates) of Yjs documents, which each have their own row on disk.

A piece is identified by its dot and never changes. If somebody types in a document of 30 MiB, a checkpoint therefore
rewrites only the small pieces instead of all 30 MiB.
"""

from collections.abc import Mapping
from typing import Any, Final

from crdtmesh.crdts.core.dots import Dot, ReplicaTable, replica_of
from crdtmesh.crdts.yjs.y_document import Updates
from crdtmesh.crdts.yjs.yjs_pieces import Piece
from crdtmesh.crdts.yjs.yjs_rewriting import FULL_BYTES
from crdtmesh.replication.state.entries.entry import Entry

DOCUMENT_TYPE: Final = "YDocument"


def large_pieces(entry: Entry) -> dict[Dot, bytes]:
    """Returns the large updates of a Yjs document, which get their own rows on disk. Empty for other types."""
    if entry.name.type_name != DOCUMENT_TYPE:
        return {}
    live: Mapping[Dot, Piece] = entry.store.live
    return {dot: piece.update for dot, piece in live.items() if len(piece.update) >= FULL_BYTES}


def with_pieces(store: Any, pieces: Mapping[Dot, bytes], table: ReplicaTable) -> Updates:
    """Returns a Yjs document's state with its large updates added. They come from disk and are not validated."""
    live: dict[Dot, Piece] = {**store.live}
    live.update((dot, Piece(table.id_of(replica_of(dot)), data)) for dot, data in pieces.items())
    return Updates(live)

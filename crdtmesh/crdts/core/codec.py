"""Canonical encoding of contexts and stores: equal states have equal bytes, whatever the process's replica table.

A message is flat msgpack (`scalars`): the format number, the replica ids that it mentions (16 bytes each, once per
message, in the order of first mention), then the caller's data. Three rules make it canonical and small:

- Replicas are ordered by the bytes of their ids, never by their interned integers.
- A context lists each replica's intervals as gaps and lengths. These are counted from zero, so overlapping, adjacent or
  reversed intervals cannot be encoded. Most messages contain a context with a single dot. That context is encoded as a
  marker, the replica and the number of preceding dots, and any other encoding of it is rejected.
- A dot is encoded as its *rank* in the most recently written context: 0 for the first dot, and so on. A live dot
  outside the context therefore cannot be encoded, and a dot in a small delta takes one byte however many dots its
  replica has issued.

A store must therefore be preceded by a context. An entry that is stored alone gets the context of its own live dots
(`deltas`).

Collections that may be large are written and read in columns (`dot_sets`, `values`), so that the work per item runs in
C.
"""

from crdtmesh.crdts.core.reader import AMOUNT_MAX, MESSAGE_SIZE_BYTES_MAX, Reader, named_replica_ids, require_ascending
from crdtmesh.crdts.core.writer import FORMAT, Writer

__all__ = [
    "AMOUNT_MAX",
    "FORMAT",
    "MESSAGE_SIZE_BYTES_MAX",
    "Reader",
    "Writer",
    "named_replica_ids",
    "require_ascending",
]

"""Canonical bytes of contexts and stores: equal states have equal bytes in every process, whatever its replica table.

A message is flat msgpack (`scalars`): the format number, the replica ids that it mentions (16 bytes each, once per
message, in the order of first mention), then what the caller wrote. Three rules make it canonical and small:

- Replicas are ordered by the bytes of their ids, never by their interned integers.
- A context is, for each replica, its intervals as gaps and lengths. All are counts from zero, so intervals that
  overlap, touch or run backwards can't be written down at all. The context of a single dot, which most messages hold
  or consist of, is a mark, its replica and the numbers before it; no other form of it is read.
- A dot is its *rank* in the context written last: 0 for the first of its dots, and so on. A live dot outside the
  context can't be written down either, and a dot takes one byte in a small delta however long its replica has been
  counting.

So a store needs a context before it. An entry that is stored without one gets the context of its own live dots
(`deltas`).

What there may be many of is written and read in columns (`dot_sets`, `values`), so that the work for each is done
within C.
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

"""Merges the small pushes of consecutive commits into one PUSH, so that a peer decodes and logs one message.

The merged message lists the sections of its pushes one after another, and may name a shard several times. Nothing is
sorted or coalesced, so a peer's watches and change history show the same changes, in the same order, as without
merging.
"""

from collections.abc import Sequence
from typing import Final

from crdtmesh.replication.messages import LocalPush, ShardEvents, encode_push
from crdtmesh.replication.options import PUSH_FRAME_BYTES, SHARDS_MAX

# A larger push is sent as it is. It has about twenty events or a large value, so encoding it again would cost more than
# one message less saves.
MERGED_BYTES_MAX: Final = 512

# Limit on the pushes in one message. It leaves half of a frame for replica numbers that become longer.
_PUSHES_MAX: Final = PUSH_FRAME_BYTES // MERGED_BYTES_MAX // 2

# A push whose causal context has more dots than this is joined in a thread, because the join takes more than a few
# milliseconds. The push itself may be small: a few bytes can remove all elements of a large entry.
_DOTS_MAX: Final = 1_024


def is_heavy(sections: Sequence[ShardEvents]) -> bool:
    """Returns True if the receiver of a push with these events joins them in a thread."""
    return any(len(part.delta.context) > _DOTS_MAX for _, events in sections for each in events for part in each.parts)


def is_mergeable(push: LocalPush) -> bool:
    """Returns True if a push may share a message. A heavy push may not, because later pushes can overtake it."""
    return len(push.message) <= MERGED_BYTES_MAX and not is_heavy(push.sections)


def fits(batch: Sequence[LocalPush], push: LocalPush) -> bool:
    """Returns True if a mergeable push can be appended to a batch that is not empty."""
    sections = len(push.sections) + sum([len(each.sections) for each in batch])
    return push.head == batch[0].head and len(batch) < _PUSHES_MAX and sections <= SHARDS_MAX


def merge(batch: Sequence[LocalPush]) -> bytes:
    """Returns one PUSH message with all events of a batch."""
    last = batch[-1]
    if len(batch) == 1:
        return last.message
    return last.head + encode_push(last.table, last.clock, [section for push in batch for section in push.sections])

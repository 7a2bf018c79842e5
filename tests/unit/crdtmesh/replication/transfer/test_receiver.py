"""The receiver keeps the chunks of an interrupted shard transfer."""

from __future__ import annotations

import pytest

from crdtmesh.crdts import registry
from crdtmesh.crdts.core.clock import HybridClock
from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.crdts.core.dots import pack_dot
from crdtmesh.crdts.errors import CodecError
from crdtmesh.replication.options import BUCKETS
from crdtmesh.replication.state.entries.events import EntryName, EntryState
from crdtmesh.replication.state.shards.fingerprints import bucket_of
from crdtmesh.replication.state.shards.shard import Shard
from crdtmesh.replication.transfer.messages import Offer, Stage
from crdtmesh.replication.transfer.receiver import Staging


@pytest.mark.parametrize("is_younger", [False, True])
def test_chunk_is_reused_for_its_offered_hash_unless_it_changed_after_the_offer(is_younger: bool) -> None:
    shard = Shard("shop", HybridClock(bytes(16)))
    none = CausalContext(shard.table)
    dot = pack_dot(shard.table.intern(bytes(15) + b"\x01"), 1)
    written = CausalContext(shard.table, [dot])
    name = EntryName("open", "EWFlag")
    bucket, sums = bucket_of(name), [1] * BUCKETS
    offer = Offer(0, 1, none if is_younger else written, none, none, b"", False)
    state = EntryState(name, registry.get("EWFlag"), {dot: True}, written, none)
    broken = Staging("b", offer, sums, 0)
    assert broken.compare(shard) is not None
    assert broken.add(b"", Stage(0, 1, 0, 0, (state,), (), (bucket,), (bucket,), None, None))

    following = Staging("c", offer._replace(session=2), sums, 0)
    following.resume(broken)

    want = following.compare(shard)
    assert want is not None
    assert is_younger == (bucket in want.buckets)


@pytest.mark.parametrize("changed", [None, 1, 2, 3, 4, 5])
def test_bucket_is_reused_only_with_all_of_its_chunks(changed: int | None) -> None:
    """Uses the chunking of earlier releases, in which buckets span chunk boundaries. The last chunk is lost.

    Buckets 1 to 4 span two chunks each and share them. Buckets 6 and 7 have one chunk of their own.
    """
    shard = Shard("shop", HybridClock(bytes(16)))
    none = CausalContext(shard.table)
    sums = [0, *[1] * 9, *[0] * (BUCKETS - 10)]
    offer = Offer(0, 1, none, none, none, b"", False)
    broken = Staging("b", offer, sums, 0)
    assert broken.compare(shard) is not None
    chunks = [((1, 2), (1,)), ((2, 3), (2,)), ((3, 4), (3,)), ((4,), (4,)), ((6, 7), (6, 7)), ((8, 9), (8,))]
    for at, (buckets, done) in enumerate(chunks):
        assert broken.add(b"", Stage(0, 1, at, 0, (), (), buckets, done, None, None))

    following = Staging("c", offer._replace(session=2), [sum_ + (at == changed) for at, sum_ in enumerate(sums)], 0)
    following.resume(broken)

    want = following.compare(shard)
    assert want is not None
    shared = () if changed in (None, 5) else (1, 2, 3, 4)
    assert (*shared, 5, 8, 9) == want.buckets


def test_transfer_that_ends_with_buckets_missing_is_rejected() -> None:
    shard = Shard("shop", HybridClock(bytes(16)))
    none = CausalContext(shard.table)
    sums = [1, 1, *[0] * (BUCKETS - 2)]
    staging = Staging("b", Offer(0, 1, none, none, none, b"", False), sums, 0)
    assert staging.compare(shard) is not None
    assert staging.add(b"", Stage(0, 1, 0, 0, (), (), (0, 1), (0,), None, None))
    with pytest.raises(CodecError):
        staging.add(b"", Stage(0, 1, 1, 0, (), (), (), (), none, none))
    assert staging.add(b"", Stage(0, 1, 1, 0, (), (), (1,), (1,), None, None))
    assert staging.add(b"", Stage(0, 1, 2, 0, (), (), (), (), none, none))

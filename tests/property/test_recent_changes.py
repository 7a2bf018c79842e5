"""The recent changes of an entry show the values that it had, for every type and any order of events."""

from __future__ import annotations

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from crdtmesh.crdts import registry
from crdtmesh.crdts.core import values
from crdtmesh.crdts.core.clock import HybridClock
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.state.shards import recent_changes
from crdtmesh.replication.state.shards.recent_changes import RecentChanges
from crdtmesh.replication.state.shards.shard import Shard
from tests.property.replication_differences_helpers import EXAMPLES
from tests.property.shards import events_of
from tests.property.strategies import worlds


@pytest.mark.parametrize("name", registry.names())
@settings(max_examples=EXAMPLES if EXAMPLES > 1_000 else 5)
@given(data=st.data(), per_copy=st.integers(1, 20))
def test_changes_read_as_the_entry_did(name: str, data: st.DataObject, per_copy: int) -> None:
    events = data.draw(st.permutations(events_of(data.draw(worlds(name)))))
    recent = RecentChanges()
    table = events[0].parts[0].delta.context.table if events else None
    shard = Shard("shop", HybridClock(b"s" * 16), table=table, recent=recent)
    key, version, readings = EntryKey("shop", "key", name), 0, [b""]
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(recent_changes, "CHANGES_PER_COPY", per_copy)
        for event in events:
            shard.apply_event(event)
            entry = shard.entries.find(key[1:])
            assert entry is not None
            if entry.version != version:
                version = entry.version
                readings.append(b"" if entry.is_bottom else values.encode(entry.value()))

    found = recent.of(key, version, 1_000)
    assert len(found) == len(readings) - 1 or per_copy < len(events)
    for change, before, after in zip(reversed(found), reversed(readings[:-1]), reversed(readings), strict=False):
        assert before == (b"" if change.before is None else values.encode(change.before.value))
        assert after == (b"" if change.after is None else values.encode(change.after.value))

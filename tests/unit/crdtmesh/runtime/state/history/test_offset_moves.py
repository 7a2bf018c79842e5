"""An offset leaves a projection's state only after a majority has its copy."""

import random

import pytest

from crdtmesh.replication.outputs import EntryKey
from crdtmesh.runtime.state.history.offsets import (
    INSIDE_MAX,
    SOURCE_BYTES,
    EventDelivery,
    OffsetProgress,
    embedded_offsets,
    moved_offset_id,
    with_delivery,
)

STATE = EntryKey("shop", "sales", "LWWRegister")


@pytest.mark.parametrize("seed", range(3))
def test_no_offset_is_lost_if_confirmations_are_missing_or_out_of_order(seed):
    rng, progress, places = random.Random(seed), OffsetProgress(1), b""
    latest, at_majority, in_flight = {}, {}, []
    for place in range(1, 400):
        source = rng.randrange(200).to_bytes(SOURCE_BYTES, "big")
        latest[source, 1] = place
        places, parts = progress.step(STATE, with_delivery(places, EventDelivery(source, 1, 0, place), life=1))
        in_flight.append((progress.latest, parts))
        if len(in_flight) > 10:
            write, copies = in_flight.pop(rng.choice((0, 0, 0, 1)))
            if rng.random() < 0.95:
                for key, (operation,) in copies:
                    name = moved_offset_id(key)
                    at_majority[name] = max(at_majority.get(name, 0), *operation.arguments)
                write.confirm()
        assert latest == {**at_majority, **embedded_offsets(places)}
    assert len(embedded_offsets(places)) < 2 * INSIDE_MAX

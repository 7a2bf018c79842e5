"""Compares what replicas read with each type's specification, which is a pure function of the history.

The specifications use no dots, contexts or stores. `crdtmesh.testing.histories` generates the histories.
"""

from __future__ import annotations

import random
from collections.abc import Callable, Mapping
from typing import Any, cast

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from crdtmesh.crdts import registry
from crdtmesh.crdts.core import values
from crdtmesh.crdts.core.dots import ReplicaTable
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.core.values import PlainValue
from crdtmesh.crdts.state import State
from crdtmesh.testing.checks import converge
from crdtmesh.testing.histories import Event, History, Recorder
from crdtmesh.testing.worlds import Step
from tests.property import specifications_dots as dotted
from tests.property import specifications_json as json
from tests.property import specifications_maps as maps
from tests.property import specifications_row, specifications_text, specifications_y_document
from tests.property import specifications_slots as slots
from tests.property.crdt_specifications_helpers import FIRST_OPERATIONS, MIXED_MAPS, lww_register, or_set, pn_counter
from tests.property.strategies import OPERATIONS, REPLICA_IDS

EACH_TYPE = pytest.mark.parametrize("name", registry.names())
EXAMPLES = settings.get_profile(settings.get_current_profile_name()).max_examples
histories = settings(max_examples=EXAMPLES if EXAMPLES > 1_000 else 50)


SPECIFICATIONS: Mapping[str, Callable[[History], PlainValue]] = {
    "PNCounter": pn_counter,
    "GCounter": pn_counter,
    **dotted.SPECIFICATIONS,
    **json.SPECIFICATIONS,
    **specifications_row.SPECIFICATIONS,
    **specifications_text.SPECIFICATIONS,
    **specifications_y_document.SPECIFICATIONS,
    "LWWMap": maps.lww_map,
    "PNCounterMap": maps.counter_map(pn_counter),
    "ORMap": MIXED_MAPS.or_map,
    "UWMap": MIXED_MAPS.uw_map,
    "RWMap": MIXED_MAPS.rw_map,
    "ORMultiMap": maps.multi_map(or_set),
    "ORSet": or_set,
    "LWWRegister": lww_register,
    "BoundedCounter": slots.bounded_counter,
    "FWWRegister": slots.fww_register,
    "MaxRegister": slots.max_register,
    "MinRegister": slots.min_register,
    "TwoPhaseSet": slots.two_phase_set,
    "Vote": slots.vote,
}


@EACH_TYPE
@histories
@given(data=st.data())
def test_replicas_read_what_the_history_says(name: str, data: st.DataObject) -> None:
    converge(data, registry.get(name), OPERATIONS[name], SPECIFICATIONS[name])


def _first_event(name: str) -> Event:
    operation, argument = FIRST_OPERATIONS[name]
    arguments = argument if isinstance(argument, tuple) else () if argument is None else (argument,)
    return Event(0, Operation(operation, arguments), 1, frozenset())


@EACH_TYPE
def test_specification_tells_operations_apart(name: str) -> None:
    """A specification that ignores its history would agree with a type that ignores its operations."""
    assert SPECIFICATIONS[name](frozenset()) != SPECIFICATIONS[name](frozenset({_first_event(name)}))


@EACH_TYPE
def test_first_operation_has_the_effect_that_its_specification_says(name: str) -> None:
    """Histories skip rejected operations, so a type that rejects everything would match an empty history."""
    state = State(registry.get(name), ReplicaTable(), replica_id=REPLICA_IDS[0])
    event = _first_event(name)
    assert state.apply(event.operation, now_ms=event.now_ms) is not None
    assert values.encode(SPECIFICATIONS[name](frozenset({event}))) == values.encode(state.value)


@pytest.mark.parametrize("name", ["JsonDocument"])
@pytest.mark.parametrize("seed", range(12))
def test_long_histories_match_their_specification(name: str, seed: int) -> None:
    """The histories above are short. Long histories with a shared list reach more cases."""
    rng = random.Random(seed)
    recorder = Recorder(registry.get(name))
    recorder.take(Step(0, Operation("set", ([], {"l": [1, 2, 3], "k": {"l": []}})), 0, 0))
    for at in (1, 2):
        recorder.deliver(at, 0)
    for _ in range(50):
        at = rng.randrange(3)
        if rng.random() < 0.5:
            recorder.take(Step(at, None, rng.randrange(len(recorder.events)), 0))
            continue
        recorder.close(at)
        value = recorder.world.replicas[at].value
        recorder.take(Step(at, json.likely_operation(rng, cast("dict[str, Any]", value)), 0, rng.randrange(4)))
        expected = SPECIFICATIONS[name](frozenset(recorder.applied[at]))
        assert values.encode(expected) == values.encode(recorder.world.replicas[at].value)

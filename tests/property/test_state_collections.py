"""Generated statements on `ctx.state` give the results of Python's collections, and merge without loss."""

from __future__ import annotations

import copy
import itertools
import random
from collections.abc import Mapping
from typing import Any, NamedTuple

import pytest

from crdtmesh.crdts import registry
from crdtmesh.crdts.core.dots import ReplicaTable
from crdtmesh.crdts.state import State
from crdtmesh.sdk import JsonDocument
from crdtmesh.sdk.live.base import detached
from crdtmesh.sdk.live.registry import live_type
from tests.property import state_statements as templates
from tests.property.state_statements import Statements, run

SEEDS = range(12)


class Case(NamedTuple):
    type_name: str
    initial: Any
    templates: tuple[str, ...]
    place: str = "s"

    def __str__(self) -> str:
        return f"{self.type_name} {self.place}"


SETS = templates.SET_READS + templates.SET_ADDS + templates.SET_REMOVALS + templates.SET_TOGGLES
MAPS = templates.MAP_READS + templates.MAP_WRITES + templates.MAP_REMOVALS
LISTS = templates.LIST_READS + templates.LIST_EDITS + templates.LIST_REPEATS
FIELDS = {"a": [1], "b": [2], "d": [3]}
TEXT_FIELDS = {"a": ["1"], "b": ["2"], "d": ["3"]}

COMPARED = [
    *(Case(name, {"a", "b"}, SETS) for name in ("ORSet", "RWSet", "TwoPhaseSet")),
    Case("GSet", {"a"}, templates.SET_READS + templates.SET_ADDS),
    *(Case(name, FIELDS, MAPS) for name in ("LWWMap", "ORMultiMap", "JsonDocument")),
    Case("PNCounterMap", dict.fromkeys("abcde", 1), templates.MAP_READS + templates.MAP_REMOVALS),
    Case("JsonDocument", {"o": FIELDS}, MAPS, "s['o']"),
    Case("JsonDocument", {"l": [0, FIELDS]}, MAPS, "s['l'][1]"),
    Case("JsonDocument", {"l": [2, 0, 1, 0, 2]}, LISTS, "s['l']"),
    Case("JsonDocument", {"o": {"l": [[2, 0, 1, 0, 2]]}}, LISTS, "s['o']['l'][0]"),
]
MERGED = [
    *(
        Case(name, set(), templates.SET_ADDS + templates.SET_REMOVALS + templates.SET_TOGGLES)
        for name in ("ORSet", "RWSet", "TwoPhaseSet")
    ),
    Case("GSet", set(), templates.SET_ADDS),
    *(
        Case(name, {}, templates.MAP_WRITES + templates.MAP_REMOVALS)
        for name in ("LWWMap", "ORMultiMap", "JsonDocument")
    ),
    Case("JsonDocument", {"o": TEXT_FIELDS}, templates.MAP_WRITES + templates.MAP_REMOVALS, "s['o']"),
    Case("JsonDocument", {"l": [4, 2, 3, 1]}, templates.LIST_EDITS, "s['l']"),
    Case("JsonDocument", {"o": {"l": [[4, 2, 3, 1]]}}, templates.LIST_EDITS, "s['o']['l'][0]"),
]


@pytest.mark.parametrize("case", COMPARED, ids=str)
@pytest.mark.parametrize("seed", SEEDS)
def test_statements_give_the_results_of_the_plain_collection(case: Case, seed: int) -> None:
    rng = random.Random(seed)
    statements = Statements(rng)
    committed, state = case.initial, live_type(case.type_name)(case.initial)
    for _ in range(25):
        model, before = copy.deepcopy(committed), repr(state.value)
        for _ in range(4):
            statement = statements.draw(case.templates, case.place)
            assert detached(run(statement, model)) == detached(run(statement, state)), statement
            assert model == state, statement
        if rng.random() < 0.5:
            state.roll_back()
            assert before == repr(state.value)  # also compares the order
            assert [] == state.pending
        else:
            state.commit()
            committed = model


def elements(case: Case, state: Any) -> list[Any]:
    """Returns what must survive unless somebody removes it. In an `LWWMap` that is a key, as one value wins."""
    collection = run(f"r = {case.place}", state)
    if isinstance(collection, Mapping) and case.type_name != "LWWMap":
        return [element for held in collection.values() for element in held]
    return list(collection)


def host_copy(case: Case, replica: State[Any]) -> Any:
    state = live_type(case.type_name)()
    state.load_value(replica.value)
    return state


@pytest.mark.parametrize("case", MERGED, ids=str)
@pytest.mark.parametrize("seed", SEEDS)
def test_partitioned_turns_converge_and_neither_double_nor_lose_elements(case: Case, seed: int) -> None:
    rng, table = random.Random(seed), ReplicaTable()
    # Replacing a number in a document's list edits that element, and of two such edits the later wins.
    statements = Statements(rng, has_texts=case.type_name == "JsonDocument" and case.templates != templates.LIST_EDITS)
    replicas = [State(registry.get(case.type_name), table, replica_id=bytes([number]) * 16) for number in range(3)]
    if case.initial:
        document = JsonDocument()
        document.set(case.initial)
        replicas[0].apply(*document.pending)
    link(replicas)
    for _ in range(8):
        added, removed = set(elements(case, host_copy(case, replicas[0]))), set()
        for _ in range(5):
            replica = rng.choice(replicas)
            state, statement = host_copy(case, replica), statements.draw(case.templates, case.place)
            before = set(elements(case, state))
            run(statement, state)
            for operation in state.pending:
                replica.apply(operation)
            if case.type_name != "TwoPhaseSet":  # its copy cannot know that an add has no effect
                assert replica.value == state, statement
            after = set(elements(case, host_copy(case, replica)))
            added |= after
            removed |= before - after
            if case.type_name in {"RWSet", "TwoPhaseSet"}:  # they also remove absent elements
                removed |= {key for key in "abcdef" if repr(key) in statement and key not in after}
                removed |= before if "pop" in statement else set()
            link(rng.sample(replicas, rng.choice([1, 1, 2])))
        link(replicas)
        assert 1 == len({replica.encode() for replica in replicas})
        found = elements(case, host_copy(case, replicas[0]))
        assert len(set(found)) == len(found)
        assert added - removed <= set(found) <= added


def link(replicas: list[State[Any]]) -> None:
    for one, other in itertools.permutations(replicas, 2):
        one.join(other)

"""Two replicas begin, or begin again, the same value of each registered type, alone and inside each kind of map.

The merged value must be what the two writes give in a value that both replicas already have. The exception is
`RWMap.remove`, which wins over concurrent updates.
"""

import itertools

import pytest
from pycrdt import Doc, Text

from crdtmesh.crdts import InvalidOperation, Operation, ReplicaTable, State, registry
from crdtmesh.crdts.removals import removal_of


def typed(word):
    return Doc({"body": Text(word)}).get_update()


def body(update):
    doc = Doc({"body": Text()})
    doc.apply_update(update)
    return sorted(str(doc["body"]))


def each(*prefix, arguments=("o", "a", "b")):
    return [(*prefix, argument) for argument in arguments]


def both(value):
    return sorted(value) == ["a", "b"]


AMOUNTS = (100, 1, 2)
# For each case: the type, an earlier write, the two concurrent writes, and a test of the merged value.
CASES = [
    *(
        (name, each("increment", arguments=AMOUNTS), lambda value: value == 3)
        for name in ("GCounter", "PNCounter", "ExactCounter")
    ),
    ("BoundedCounter", each("increment", arguments=AMOUNTS), lambda value: value["value"] == 3),
    ("PNCounterMap", each("increment", "k", arguments=AMOUNTS), lambda value: value == {"k": 3}),
    *((name, each("add"), both) for name in ("GSet", "ORSet", "RWSet", "TwoPhaseSet")),
    *((name, [("enable",)] * 3, lambda value: value is True) for name in ("EWFlag", "DWFlag")),
    ("Vote", [("vote", True)] * 3, lambda value: value["for"] == 2),
    ("MVRegister", each("set"), both),
    ("LWWRegister", each("set"), lambda value: value == "b"),
    ("FWWRegister", each("set"), lambda value: value == "a"),
    ("MaxRegister", each("set", arguments=(100, 1, 2)), lambda value: value == 2),
    ("MinRegister", each("set", arguments=(0, 1, 2)), lambda value: value == 1),
    ("LWWMap", [("put", key, 1) for key in "oab"], both),
    ("Row", [("insert", {key: 1}) for key in "oab"], both),
    ("ORMultiMap", each("add_binding", "k"), lambda value: both(value["k"])),
    ("ORMultiMap", [("put", "k", [word]) for word in "oab"], lambda value: both(value["k"])),
    *(
        (name, each("update", "k", "ORSet", "add"), lambda value: both(value["k"]["ORSet"]))
        for name in ("ORMap", "RWMap", "UWMap")
    ),
    ("JsonDocument", [("set", ["k"], {key: 1}) for key in "oab"], lambda value: both(value["k"])),
    ("JsonDocument", [("set", [], {"k": {key: 1}}) for key in "oab"], lambda value: both(value["k"])),
    ("JsonDocument", [("set", ["k", "l", key], 1) for key in "oab"], lambda value: both(value["k"]["l"])),
    ("JsonDocument", [("set", ["k"], {"l": [word]}) for word in "oab"], lambda value: both(value["k"]["l"])),
    ("JsonDocument", each("insert", ["k", "l"], 0), lambda value: both(value["k"]["l"])),
    ("Text", each("insert", 0), both),
    ("YDocument", [("merge", typed(word)) for word in "oab"], lambda value: body(value) == ["a", "b"]),
]
MAPS = ("ORMap", "UWMap", "RWMap")
PLACES = [(), *((name,) for name in MAPS), *itertools.product(MAPS, MAPS)]


def merged(maps, name, writes, removal, removers):
    """Returns the merged value. `removers` are the replicas that remove the earlier value themselves, concurrently."""
    table, kinds = ReplicaTable(), (*maps, name)
    states = [State(registry.get(kinds[0]), table, replica_id=bytes([n]) * 16) for n in (1, 2)]
    times = itertools.count(1_000, 1_000)

    def apply(state, operation, depth):
        for kind in reversed(kinds[1 : depth + 1]):
            operation = ("update", "k", kind, *operation)
        state.apply(Operation(operation[0], operation[1:]), now_ms=next(times))

    if removal:
        apply(states[0], writes[0], len(maps))
        states[1].join(states[0])
        for state in states[:removers]:
            apply(state, *removal)
        if removers == 1:
            states[1].join(states[0])
    for state, write in zip(states, writes[1:], strict=True):
        apply(state, write, len(maps))
    states[0].join(states[1])
    states[1].join(states[0])
    value = states[0].value
    assert value == states[1].value
    for kind in kinds[1:]:
        value = value.get("k", {}).get(kind, {})
    return value


def histories(name, maps):
    """Yields each removal that can precede the two writes, with the number of replicas that make it."""
    yield None, 0
    if own := removal_of(name):
        yield from itertools.product([((own.name,), len(maps))], (1, 2))
    for depth, kind in enumerate(maps):
        yield from itertools.product([((removal_of(kind).name,), depth)], (1, 2))
        yield from itertools.product([(("remove", "k"), depth)], (1,) if kind == "RWMap" else (1, 2))


def test_every_type_has_a_case():
    assert set(registry.names()) == {name for name, _, _ in CASES}


@pytest.mark.sampled(21)
@pytest.mark.parametrize(("name", "writes", "is_right"), CASES, ids=[case[0] for case in CASES])
def test_concurrent_first_writes_merge_as_later_writes_do(name, writes, is_right):
    wrong, refusals = [], []
    for maps in PLACES:
        for removal, removers in histories(name, maps):
            try:
                value = merged(maps, name, writes, removal, removers)
            except InvalidOperation as error:
                refusals.append((maps, str(error)))
            else:
                wrong += [] if is_right(value) else [(maps, removal, removers, value)]
    assert [] == wrong
    assert [] == [message for maps, message in refusals if not maps or "can't hold" not in message]

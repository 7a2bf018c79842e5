"""Three replicas edit one `Text`, alone or inside maps, and receive the deltas in any order and any number of times.

Every written character is unique, so the model can say exactly which characters the final text must have.
"""

import itertools

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from crdtmesh.crdts import Operation, ReplicaTable, State, registry
from crdtmesh.crdts.core import deltas

PLACES = {"alone": (), "ORMap": ("ORMap",), "ORMap.ORMap": ("ORMap", "ORMap"), "RWMap": ("RWMap",)}
REPLICA, NUMBER = st.integers(0, 2), st.integers(0, 200)
ARGUMENTS = {
    "insert": (NUMBER, st.integers(1, 3)),
    "type": (NUMBER,),  # enough edits to make the writer merge its updates
    "delete": (NUMBER, NUMBER),
    "set": (st.sampled_from([2, 1, 3, 0]),),
    "deliver": (NUMBER,),
    "deliver_part": (NUMBER, NUMBER),
    "sync": (REPLICA,),
}


def step(names, replica=REPLICA):
    return st.sampled_from(names.split()).flatmap(
        lambda name: st.tuples(st.just(name), replica, *ARGUMENTS.get(name, ()))
    )


# Each round lets the replicas begin a text, and then mixes edits, removals and deliveries.
OPENING = st.tuples(*(step("insert set insert create restart clear remove", st.just(at)) for at in range(3)))
MIX = step(3 * "insert delete sync deliver " + "insert sync type type set clear create remove deliver_part restart")
ROUND = st.tuples(OPENING, st.lists(MIX, min_size=4, max_size=20))
STEPS = st.lists(ROUND, min_size=1, max_size=3).map(
    lambda rounds: [each for parts in rounds for part in parts for each in part]
)


def homes_in(store):
    """The texts of which a store holds any piece. This is all that the model knows of the representation."""
    if hasattr(store, "live"):
        return {piece.home for piece in store.live.values()}
    return set() if type(store) is dict else {home for inner in store.keys.values() for home in homes_in(inner)}


class World:
    def __init__(self, maps, ids):
        self.maps, self.type, self.table = maps, registry.get((*maps, "Text")[0]), ReplicaTable()
        self.ids = (bytes([first, n]) * 8 for n, first in enumerate(itertools.cycle(ids)))
        self.states = [self.new() for _ in range(3)]
        self.letters = (chr(base + n) for n in itertools.count() for base in (0x4E00, 0x20000))  # 1 or 2 UTF-16 units
        self.sent, self.shown, self.has_parts = [], [], False
        self.inserted, self.set_by, self.deleted, self.ended = {}, {}, set(), set()
        self.removals, self.removals_known = [], {}

    def new(self):
        return State(self.type, self.table, replica_id=next(self.ids))

    def read(self, state):
        value = state.value
        for kind in (*self.maps, "Text")[1:]:
            value = (value or {}).get("k", {}).get(kind)
        return value or ""

    def apply(self, at, name, *arguments, expected):
        """Applies an operation, whose local effect must be that on a Python string."""
        state = self.states[at]
        if name == "remove":
            name, arguments = ("remove", ("k",)) if self.maps else ("clear", ())
        else:
            for kind in reversed((*self.maps, "Text")[1:]):
                name, arguments = "update", ("k", kind, name, *arguments)
        delta = state.apply(Operation(name, arguments))
        assert expected == self.read(state), name
        self.shown.append(expected)
        if delta is not None:
            self.sent.append(delta)
        return delta

    def write(self, at, count):
        word = "".join(itertools.islice(self.letters, count))
        context = self.states[at].context
        known = sum(not removal.context.difference(context) for removal in self.removals)
        self.removals_known |= dict.fromkeys(word, known)
        return word

    def insert(self, at, index, count):
        text, word = self.read(self.states[at]), self.write(at, count)
        index %= len(text) + 1
        [home] = homes_in(self.apply(at, "insert", index, word, expected=text[:index] + word + text[index:]).store)
        self.inserted |= dict.fromkeys(word, home)
        return index + count

    def type_(self, at, index):
        for _ in range(40):
            index = self.insert(at, index, 1)

    def delete(self, at, index, count):
        text = self.read(self.states[at])
        index %= len(text) + 1
        count %= len(text) - index + 1
        self.apply(at, "delete", index, count, expected=text[:index] + text[index + count :])
        self.deleted |= set(text[index : index + count])

    def end(self, at, name, *arguments, expected=""):
        self.ended |= homes_in(self.states[at].delta().store)
        return self.apply(at, name, *arguments, expected=expected)

    def set(self, at, count):
        word = self.write(at, count)
        delta = self.end(at, "set", word, expected=word)
        if word:
            self.set_by[min(homes_in(delta.store))] = word

    def clear(self, at):
        self.end(at, "clear")

    def remove(self, at):
        delta = self.end(at, "remove")
        if "RWMap" in self.maps:
            self.removals.append(delta)

    def create(self, at):
        self.apply(at, "create", expected=self.read(self.states[at]))

    def deliver(self, at, number):
        if self.sent:
            self.states[at].join_encoded(deltas.encode_delta(self.type, self.sent[-1 - number % len(self.sent)]))

    def deliver_part(self, at, number, part):
        if self.sent:
            parts = list(deltas.decompose(self.type, self.sent[-1 - number % len(self.sent)]))
            self.states[at].join(parts[part % len(parts)])
            self.has_parts = True

    def sync(self, at, source):
        self.states[at].join(self.states[source].delta())

    def restart(self, at):
        stored, self.states[at] = self.states[at].encode(), self.new()
        self.states[at].join_encoded(stored)

    def run(self, steps):
        for name, at, *arguments in steps:
            getattr(self, "type_" if name == "type" else name)(at, *arguments)
            fresh = self.new()
            fresh.join_encoded(self.states[at].encode())
            self.shown.append(self.read(fresh))
            assert self.read(self.states[at]) == self.shown[-1], "the cached text differs from the stored one"

    def check_laws(self, random):
        def join(a, b):
            return deltas.join(self.type, a, b)

        states = [state.delta() for state in self.states]
        for a, b, c in (states, random.choices(states + self.sent, k=3)):
            assert join(a, a) == a
            assert join(a, b) == join(b, a)
            assert join(join(a, b), c) == join(a, join(b, c))
            absorbed = self.new()
            absorbed.join(a)
            absorbed.join(b)
            assert absorbed.delta() == join(a, b)

    def converge(self, random):
        for state in [*self.states, late := self.new()]:
            for number, delta in enumerate(random.sample(self.sent * 2, 2 * len(self.sent))):
                state.join(delta)
                if number % 16 == 0:
                    self.read(state)
        assert {(state.encode(), self.read(state)) for state in self.states} == {(late.encode(), self.read(late))}
        return self.read(late)

    def check_content(self, text):
        assert len(text) == len(set(text)), "a character is doubled"
        gone = self.deleted | {each for each, home in self.inserted.items() if home in self.ended}
        gone |= {each for home, word in self.set_by.items() if home in self.ended for each in word}
        assert not gone & set(text), "a character came back"
        # In an RWMap, a removal also wins over every update that has not seen it.
        due = {each for each, known in self.removals_known.items() if known == len(self.removals)} - gone
        lost = due & self.inserted.keys() - set(text)
        assert not lost, f"{len(lost)} inserted characters are lost"
        sets = {home: set(word) for home, word in self.set_by.items() if home not in self.ended}
        assert sum(bool(word & set(text)) for word in sets.values()) <= 1, "several sets are read"
        # A set that has lost may stay lost after the winner's removal.
        if sets and min(sets) == min(self.set_by) and not self.has_parts and not self.removals:
            assert sets[min(sets)] & due <= set(text), "the winning set is lost"
        if not self.has_parts:
            for earlier in set(self.shown):
                assert [each for each in earlier if each in text] == [each for each in text if each in earlier], (
                    "reordered"
                )


@pytest.mark.sampled(1)
@pytest.mark.parametrize("place", PLACES)
@settings(max_examples=max(settings().max_examples // 4, 10), suppress_health_check=list(HealthCheck))
@given(steps=STEPS, ids=st.permutations([1, 2, 3]), random=st.randoms(use_true_random=True))
def test_replicas_converge_and_keep_each_insertion_that_no_removal_has_seen(place, steps, ids, random):
    world = World(PLACES[place], ids)
    world.run(steps)
    world.check_laws(random)
    world.check_content(world.converge(random))

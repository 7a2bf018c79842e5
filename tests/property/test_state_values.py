"""Generated state classes store their values faithfully, and an older class preserves the fields of a newer one."""

import copy
import dataclasses
import datetime as dt
import decimal
import itertools
import random
import uuid
from collections.abc import Callable
from typing import Any, NamedTuple

import pydantic
import pytest
from typing_extensions import TypedDict

from crdtmesh.sdk import LWWMap, LWWRegister, MVRegister
from crdtmesh.sdk.stored_states.opaque import OpaqueType, StateUnreadable
from crdtmesh.sdk.values.checks import Mismatch, Purpose, check_for
from crdtmesh.sdk.values.conversions import json_value
from crdtmesh.wire import payloads
from tests.unit.crdtmesh.sdk.state_turns import after_turns

each_style = pytest.mark.parametrize("style", ["dataclass", "TypedDict", "pydantic", "mixed"])
each_object_style = pytest.mark.parametrize("style", ["dataclass", "pydantic"])

SEEDS = range(25)
SCALARS = {
    int: [0, -1, 2**70],
    float: [0.1, -1e300],
    bool: [True, False],
    str: ["", "milk", 'é"\n\U0001f95b'],
    decimal.Decimal: [decimal.Decimal("19.90")],
    dt.datetime: [dt.datetime(2025, 3, 1, 9, 30, 0, 5, tzinfo=dt.UTC)],
    uuid.UUID: [uuid.UUID(int=7)],
}
CRDT_SCALARS = SCALARS | {int: [0, -1, 2**62]}


class Shape(NamedTuple):
    """One type in two releases, and a function that makes a value of the newer type."""

    old: Any
    new: Any
    make: Callable[[], Any]


class Generator:
    """Makes classes. Each record has a unique `serial`, which the newer release repeats in its field `added`."""

    def __init__(self, style, seed, scalars=SCALARS):
        self._scalars = scalars
        self.random = random.Random(seed)
        self._styles = ["dataclass", "TypedDict", "pydantic"] if style == "mixed" else [style]
        self._serials = itertools.count(1)

    def record(self, depth=2):
        style = self.random.choice(self._styles)
        fields = {f"field_{next(self._serials)}": self._field(depth) for _ in range(self.random.randint(1, 3))}
        common = {"serial": int, "visits": int}
        old = self._class(style, common | {name: each.old for name, each in fields.items()})
        new = self._class(style, common | {name: each.new for name, each in fields.items()} | {"added": int})

        def make():
            serial = next(self._serials)
            return new(serial=serial, visits=0, added=serial, **{name: each.make() for name, each in fields.items()})

        return Shape(old, new, make)

    def _field(self, depth):
        if not depth or self.random.random() < 0.3:
            kind = self.random.choice(list(self._scalars))
            return Shape(kind, kind, lambda: self.random.choice(self._scalars[kind]))
        old, new, make = self.record(depth - 1)
        other = self.record(0) if self.random.random() < 0.3 else Shape(None, None, lambda: None)
        return self.random.choice(
            [
                Shape(old, new, make),
                Shape(old | other.old, new | other.new, lambda: self.random.choice([make(), other.make()])),
                Shape(list[old], list[new], lambda: [make() for _ in range(self.random.randrange(4))]),
                Shape(dict[str, old], dict[str, new], lambda: {"a": make(), "b": make()}),
            ]
        )

    def _class(self, style, fields):
        name = f"Record{next(self._serials)}"
        if style == "pydantic":
            return pydantic.create_model(name, **{key: (kind, ...) for key, kind in fields.items()})
        return TypedDict(name, fields) if style == "TypedDict" else dataclasses.make_dataclass(name, fields.items())

    def edit(self, state):
        """Changes, reorders, renames and removes random parts of a state in place."""
        for part in list(containers(state)):
            if not part or self.random.random() < 0.5:
                continue
            if isinstance(part, list):
                self.random.choice([self.random.shuffle, list.pop])(part)
            elif "serial" in part:
                part["visits"] += 1
            else:
                part[f"key_{next(self._serials)}"] = part.pop(next(iter(part)))

    def edit_map(self, state):
        """Edits, copies, swaps or renames random records of an `LWWMap`."""
        one, other = self.random.sample(sorted(state), 2)
        match self.random.choice(["edit", "copy", "swap", "rename", "put back"]):
            case "edit":
                self.edit(state[one])
            case "copy":
                state[one] = copy.copy(state[one])
            case "swap":
                state[one], state[other] = state[other], state[one]
            case "rename":
                state[f"key_{next(self._serials)}"] = state.pop(one)
            case "put back":
                state[one] = state.pop(one)


def containers(value):
    """Yields the lists, the maps and the attribute dicts of the records in a value."""
    part = vars(value) if hasattr(value, "serial") else value
    if isinstance(part, list | dict):
        yield part
        for item in part if isinstance(part, list) else part.values():
            yield from containers(item)


def misplaced(stored):
    records = [part for part in containers(payloads.decode(*stored)) if "serial" in part]
    return [record for record in records if record["serial"] != record.get("added")]


@each_style
def test_value_is_stored_and_delivered_unchanged_or_refused(style):
    for seed in SEEDS:
        shape = Generator(style, seed).record()
        value = shape.make()
        stored = after_turns(shape.new, payloads.encode(shape.make()), lambda _, value=value: value)
        assert value == OpaqueType(shape.new).decode(*stored), seed
        assert value == check_for(shape.new, Purpose.QUEUED)(payloads.decode(*stored)), seed
        with pytest.raises(Mismatch, match="added"):
            check_for(shape.old, Purpose.QUEUED)(payloads.decode(*stored))


@each_style
def test_older_class_keeps_each_unknown_field_with_its_record(style):
    accepted_copies = 0
    for seed in SEEDS:
        generator = Generator(style, seed)
        shape = generator.record()
        stored = after_turns(shape.old, payloads.encode(shape.make()), *[generator.edit] * 3)
        assert [] == misplaced(stored), seed

        # A handler that edits a copy leaves no identity to follow, so its turn may be refused.
        edited = copy.deepcopy(OpaqueType(shape.old).decode(*stored))
        generator.edit(edited)
        try:
            stored = after_turns(shape.old, stored, lambda _, edited=edited: edited)
        except StateUnreadable:
            continue
        accepted_copies += 1
        assert [] == misplaced(stored), seed
        assert edited == OpaqueType(shape.old).decode(*stored), seed
    assert accepted_copies > len(SEEDS) / 2


def written(state):
    """Returns the last value that a turn has put under each key that remains."""
    values = dict(each.arguments for each in state.pending if each.name == "put")
    return {key: value for key, value in values.items() if key in state}


@each_object_style
def test_older_class_keeps_each_unknown_field_with_its_record_in_a_map(style):
    refusals = 0
    for seed in SEEDS:
        generator = Generator(style, seed, CRDT_SCALARS)
        shape = generator.record(1)
        state = LWWMap[shape.old]({key: shape.make() for key in "abc"})
        for _ in range(4):
            try:
                for _ in range(5):
                    generator.edit_map(state)
                assert [] == misplaced(payloads.encode(written(state))), seed
            except StateUnreadable:  # the nested records of a swapped copy may be impossible to match
                refusals += 1
                state.roll_back()
            state.commit()
    assert refusals < len(SEEDS) / 2


@each_object_style
def test_keys_that_get_one_new_object_keep_their_own_unknown_fields(style):
    for seed in SEEDS:
        generator = Generator(style, seed, CRDT_SCALARS)
        shape = generator.record(0)
        state = LWWMap[shape.old]({key: shape.make() for key in "abc"})
        shared = copy.copy(state["a"])
        for _ in range(3):
            generator.edit_map(state)
        serials = {}
        for key in sorted(state):
            serials[key] = state.value[key].serial  # also reads the keys that have the new object
            state[key] = shared
        for key in generator.random.sample(sorted(state), generator.random.randrange(3)):
            state[key] = copy.copy(state[key])
        assert serials == {key: value["added"] for key, value in written(state).items()}, seed


@each_object_style
@pytest.mark.parametrize("register", [LWWRegister, MVRegister])
def test_older_class_keeps_each_unknown_field_with_its_record_in_a_register(style, register):
    for seed in SEEDS:
        generator = Generator(style, seed, CRDT_SCALARS)
        shape = generator.record(1)
        state, stored = register[shape.old](), json_value(shape.make())
        state.load_value((stored,) if register is MVRegister else stored)
        for _ in range(3):
            record = state.value[0] if register is MVRegister else state.value
            generator.edit(record)
            state.set(generator.random.choice([record, copy.copy(record)]))
            assert [] == misplaced(payloads.encode(state.pending[-1].arguments)), seed
            if generator.random.random() < 0.5:
                state.commit()

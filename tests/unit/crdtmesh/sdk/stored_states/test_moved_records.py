"""Old code moves and replaces a map's records in one turn. Each record must keep its own unknown field.

Each record's unknown `owner` equals its known `name`, so the expected result needs no model of the product.
"""

import dataclasses
import itertools

import pytest

from crdtmesh.sdk import LWWMap


@dataclasses.dataclass
class Seat:
    name: str = ""


def replace(state, key):
    state[key] = dataclasses.replace(state[key])


def swap(state, one, other):
    state[one], state[other] = state[other], state[one]


def rotate(state, one, two, three):
    state[one], state[two], state[three] = state[two], state[three], state[one]


def rename(state, old, new):
    state[new] = state.pop(old)


def rename_to_a_free_key(state, old, new):
    if new in state:
        raise KeyError(new)
    state[new] = state[old]
    del state[old]


def read_all(state):
    return list(state.values())


STEPS = [
    *((replace, key) for key in "abcd"),
    *((swap, *keys) for keys in ("ab", "ba", "bc", "ac", "ad")),
    *((rename, *keys) for keys in ("aa", "ab", "ba", "bc", "ca", "ad", "da", "db")),
    *((rename_to_a_free_key, *keys) for keys in ("ad", "ba", "db")),
    (rotate, *"abc"),
    (read_all,),
]


def after(steps):
    stored = {key: {"name": key, "owner": key} for key in "abc"}
    state = LWWMap[Seat]()
    state.load_value(stored)
    for step, *keys in steps:
        step(state, *keys)
    stored |= dict(each.arguments for each in state.pending if each.name == "put")
    return {key: stored[key] for key in state}


def verdicts(sequences):
    for steps in sequences:
        try:
            plain = {key: Seat() for key in "abc"}
            for step, *keys in steps:
                step(plain, *keys)
        except KeyError:  # a step needs a key that is absent
            continue
        yield steps, all(seat["name"] == seat.get("owner") for seat in after(steps).values())


@pytest.mark.sampled(1)
@pytest.mark.slow
@pytest.mark.parametrize("first", [(), tuple((replace, key) for key in "abc")], ids=["stored", "replaced"])
def test_each_record_keeps_its_field_in_all_short_sequences(first):
    found = dict(verdicts(first + steps for steps in itertools.product(STEPS, repeat=2 if first else 3)))
    wrong = [[(step.__name__, *keys) for step, *keys in steps] for steps, is_right in found.items() if not is_right]
    assert [] == wrong


@pytest.mark.parametrize("each", [read_all, lambda state: None], ids=["read back", "unread"])
@pytest.mark.parametrize(
    "last", [(read_all,), (replace, "a"), (lambda state: state.pop("a"),)], ids=["kept", "replaced", "removed"]
)
def test_keys_that_get_one_new_object_keep_their_fields(each, last):
    def reset(state):
        empty = Seat()
        for key in state.value:
            state[key] = empty
            each(state)

    assert all(key == seat["owner"] for key, seat in after([(reset,), last]).items())


def test_shared_object_that_is_replaced_at_each_key_carries_nothing():
    def reset(state):
        empty = Seat()
        for key in state.value:
            state[key] = empty
            replace(state, key)

    assert all(key == seat["owner"] for key, seat in after([(reset,)]).items())

"""Operation mixes: one generator for each data type, over few elements and keys so that calls conflict.

The elements include values that Python treats as equal (`1`, `True`, `1.0`). Each register value is written by only one
call, so the checkers can recognise an invented or overwritten value.
"""

import random
from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.core.values import PlainValue
from crdtmesh.crdts.yjs.yjs_reader import STRING
from crdtmesh.crdts.yjs.yjs_updates import Block, Update, pack

AMOUNT_MAX: Final = 9
REMOVALS: Final = 0.4
RESETS: Final = 0.03

LOOKALIKES: Final[tuple[PlainValue, ...]] = (1, True, 1.0, "1")
"""Four distinct elements, three of which are equal in Python."""

MAP_KEYS: Final = ("k", "l", "m")
NOBODY: Final = bytes(16).hex()
"""An unused replica id. Rights that are transferred to it are counted and never spent."""


@dataclass(slots=True)
class Drawing:
    """The inputs of an operation generator.

    Attributes:
        rng: the client's random stream.
        elements: the elements that set operations choose from.
        unique: text that no other call writes.
        padding: the number of characters to append to values, to make states large.
    """

    rng: random.Random
    elements: tuple[PlainValue, ...]
    unique: str
    padding: int = 0

    def value(self) -> str:
        """Returns a value that no other call writes."""
        return self.unique + "." * self.padding

    def amount(self) -> int:
        """Draws the amount of an increment or decrement."""
        return self.rng.randint(1, AMOUNT_MAX)

    def element(self) -> PlainValue:
        """Draws an element for a set operation."""
        element = self.rng.choice(self.elements)
        return element + "." * self.padding if self.padding and isinstance(element, str) else element

    def is_reset(self) -> bool:
        """Randomly decides whether to generate the rare reset operation."""
        return self.rng.random() < RESETS


Mix = Callable[[Drawing], Operation]


def _up_and_down(draw: Drawing) -> Operation:
    return Operation(draw.rng.choice(("increment", "decrement")), (draw.amount(),))


def _up(draw: Drawing) -> Operation:
    return Operation("increment", (draw.amount(),))


def _resettable(mix: Mix, name: str) -> Mix:
    return lambda draw: Operation(name) if draw.is_reset() else mix(draw)


def _add(draw: Drawing) -> Operation:
    return Operation("add", (draw.element(),))


def _add_or_remove(draw: Drawing) -> Operation:
    return Operation("remove" if draw.rng.random() < REMOVALS else "add", (draw.element(),))


def _set(draw: Drawing) -> Operation:
    return Operation("set", (draw.value(),))


def _set_number(draw: Drawing) -> Operation:
    return Operation("set", (draw.rng.randint(-1_000_000, 1_000_000),))


def _flag(draw: Drawing) -> Operation:
    return Operation("disable" if draw.rng.random() < REMOVALS else "enable")


def _vote(draw: Drawing) -> Operation:
    return Operation("withdraw") if draw.rng.random() < 0.2 else Operation("vote", (draw.rng.random() < 0.5,))


def _bounded(draw: Drawing) -> Operation:
    kind = draw.rng.random()
    if kind < 0.6:
        return _up(draw)
    return Operation("decrement", (draw.amount(),)) if kind < 0.95 else Operation("transfer", (NOBODY, 1))


def _map_key(draw: Drawing) -> str:
    return draw.rng.choice(MAP_KEYS)


def _mixed_map(kinds: tuple[tuple[str, Mix], ...]) -> Mix:
    def mix(draw: Drawing) -> Operation:
        if draw.rng.random() < 0.2:
            return Operation("remove", (_map_key(draw),))
        kind, nested = draw.rng.choice(kinds)
        inner = nested(draw)
        return Operation("update", (_map_key(draw), kind, inner.name, *inner.arguments))

    return mix


def _multi_map(draw: Drawing) -> Operation:
    if draw.rng.random() < 0.1:
        return Operation("remove", (_map_key(draw),))
    name = "remove_binding" if draw.rng.random() < REMOVALS else "add_binding"
    return Operation(name, (_map_key(draw), draw.element()))


def _lww_map(draw: Drawing) -> Operation:
    if draw.rng.random() < REMOVALS:
        return Operation("remove", (_map_key(draw),))
    return Operation("put", (_map_key(draw), draw.value()))


def _row(draw: Drawing) -> Operation:
    """Generates an overwrite of one field, which creates the row or edits it, and is never refused."""
    return Operation("insert", ({_map_key(draw): draw.value()}, None, "overwrite"))


def _counter_map(draw: Drawing) -> Operation:
    if draw.rng.random() < 0.2:
        return Operation("remove", (_map_key(draw),))
    move = _up_and_down(draw)
    return Operation(move.name, (_map_key(draw), *move.arguments))


def _document(draw: Drawing) -> Operation:
    kind = draw.rng.random()
    if kind < 0.1:
        return Operation("delete", ((draw.rng.choice("ol"),),))
    if kind < 0.2:
        return Operation("delete", (("o", _map_key(draw)),))
    if kind < 0.5:
        return Operation("set", (("o", _map_key(draw)), draw.value()))
    if kind < 0.6:
        return Operation("extend", (("l",), (draw.value(), draw.value() + "+")))
    return Operation("insert", (("l",), draw.rng.choice((0, -1)), draw.value()))


def _written(draw: Drawing) -> Operation:
    text = f"[{draw.value()}]"
    return Operation("set", (text,)) if draw.rng.random() < 0.1 else Operation("insert", (0, text))


def _typed(draw: Drawing) -> Operation:
    """Generates the first text of a new editor, or a rewrite of the document."""
    if draw.rng.random() < 0.1:
        return Operation("rewrite")
    client = draw.rng.getrandbits(53)
    words = draw.value().encode()
    block = Block(0, len(words), STRING, None, None, b"\x01\x04text", None, words)
    return Operation("merge", (pack(Update({client: [block]}, {})),))


_WITHOUT_SUMS: Final[tuple[tuple[str, Mix], ...]] = (
    ("ORSet", _add_or_remove),
    ("MVRegister", _set),
    ("EWFlag", _flag),
)
_NESTED: Final = (("PNCounter", _up_and_down), *_WITHOUT_SUMS)

MIXES: Final[dict[str, Mix]] = {
    "BoundedCounter": _bounded,
    "DWFlag": _resettable(_flag, "reset"),
    "EWFlag": _flag,
    "ExactCounter": _resettable(_up_and_down, "reset"),
    "FWWRegister": _resettable(_set, "clear"),
    "GCounter": _up,
    "GSet": _resettable(_add, "reset"),
    "JsonDocument": _resettable(_document, "clear"),
    "LWWMap": _resettable(_lww_map, "clear"),
    "LWWRegister": _resettable(_set, "clear"),
    "MVRegister": _resettable(_set, "clear"),
    "MaxRegister": _resettable(_set_number, "clear"),
    "MinRegister": _resettable(_set_number, "clear"),
    "ORMap": _resettable(_mixed_map(_NESTED), "clear"),
    "ORMultiMap": _resettable(_multi_map, "clear"),
    "ORSet": _resettable(_add_or_remove, "clear"),
    "PNCounter": _up_and_down,
    "PNCounterMap": _resettable(_counter_map, "clear"),
    "RWMap": _resettable(_mixed_map(_WITHOUT_SUMS), "reset"),
    "RWSet": _resettable(_add_or_remove, "reset"),
    "Row": _resettable(_row, "clear"),
    "Text": _resettable(_written, "clear"),
    "TwoPhaseSet": _resettable(_add_or_remove, "reset"),
    "UWMap": _resettable(_mixed_map(_WITHOUT_SUMS), "clear"),
    "Vote": _resettable(_vote, "reset"),
    "YDocument": _resettable(_typed, "clear"),
}
"""By data type. A type that is not here is never written to; a test compares with the registry."""

BATCHED: Final = frozenset(
    {
        "ExactCounter",
        "GCounter",
        "JsonDocument",
        "LWWMap",
        "LWWRegister",
        "MVRegister",
        "ORMultiMap",
        "ORSet",
        "PNCounter",
        "PNCounterMap",
    }
)
"""Types for which a call may hold several operations.

In other types an operation may be a no-op, such as enabling an enabled flag. A no-op must not count as a write, and an
event does not reveal which of its operations were no-ops.
"""

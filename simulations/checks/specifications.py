"""Executable specifications of the data types: an entry's value as a function of its operations and what each saw.

They are independent of the implementation and use no dots, contexts or stores. A *deed* is one operation of one call;
`deeds` defines when a deed is superseded and when it survives. Each function takes an entry's deeds and the value that
a node reads, and returns a description of the mismatch, or an empty string if the value is correct.
"""

from collections import defaultdict
from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace
from typing import Any, Final

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.core.values import PlainValue, encode
from crdtmesh.crdts.yjs.yjs_updates import parse
from simulations.checks.deeds import Deed, in_order, kept, latest, places_taken, stands

Specification = Callable[[Sequence[Deed], PlainValue], str]
"""Takes all deeds, oldest first, and a value. Returns the mismatch, or an empty string."""


def _applied(deeds: Iterable[Deed]) -> list[Deed]:
    return [deed for deed in deeds if deed.is_applied]


# --- counters


def _amount(deed: Deed) -> int:
    amount = deed.argument
    assert isinstance(amount, int)
    return -amount if deed.name == "decrement" else amount


def summed(deeds: Sequence[Deed], value: PlainValue) -> str:
    """The value is the sum of the increments and decrements that no reset superseded."""
    return _expect(sum(_amount(deed) for deed in kept(deeds, ("increment", "decrement"), "reset")), value or 0)


def running_sums(deeds: Sequence[Deed], value: PlainValue) -> str:
    """The value adds up each replica's running sum at its last change, unless a reset superseded that change.

    A change that is concurrent with a reset restores the replica's earlier sum. That is the cost of storing one number
    for each replica.
    """
    resets = [deed for deed in deeds if deed.name == "reset"]
    total = 0
    for unplaced in _by_replica(deed for deed in _applied(deeds) if deed.name != "reset").values():
        total += _running(unplaced, resets)
    return _expect(total, value or 0)


def _running(unplaced: Sequence[Deed], resets: Sequence[Deed]) -> int:
    total = 0
    before: Deed | None = None
    for move in unplaced:
        if before is not None and any(move.saw(reset) for reset in places_taken(before, resets)):
            total = 0
        total += _amount(move)
        before = move
    return total if before is not None and stands(before, resets) else 0


def _by_replica(deeds: Iterable[Deed]) -> dict[bytes, list[Deed]]:
    """Groups the operations by replica, in the order in which each replica made them."""
    found: dict[bytes, list[Deed]] = defaultdict(list)
    for deed in deeds:
        assert deed.call.event is not None
        found[deed.call.event.replica_id].append(deed)
    for own in found.values():
        own.sort(key=lambda deed: (deed.call.event.first if deed.call.event else 0, deed.index))
    return found


def bounded(deeds: Sequence[Deed], value: PlainValue) -> str:
    """The value is increments minus decrements, and no replica's rights are negative."""
    moved = sum(map(_moved, _applied(deeds)))
    if value is None:
        return _expect(0, moved)
    assert isinstance(value, dict)
    rights = value["rights"]
    assert isinstance(rights, dict)
    if any(not isinstance(held, int) or held < 0 for held in rights.values()):
        return f"rights below zero: {rights!r}"
    return _expect(moved, value["value"])


def _moved(deed: Deed) -> int:
    return 0 if deed.name == "transfer" else _amount(deed)


# --- sets


def add_wins(deeds: Sequence[Deed], value: PlainValue) -> str:
    """An element is present if an addition is among its operations that were not superseded."""
    return _elements(deeds, value, lambda about: any(deed.name == "add" for deed in latest(about)))


def remove_wins(deeds: Sequence[Deed], value: PlainValue) -> str:
    """An element is present if its operations that were not superseded include an addition and no removal."""

    def is_in(about: Sequence[Deed]) -> bool:
        names = {deed.name for deed in latest(about)}
        return "add" in names and "remove" not in names

    return _elements(deeds, value, is_in)


def two_phase(deeds: Sequence[Deed], value: PlainValue) -> str:
    """An element is present if it was added and never removed, ignoring deeds that a reset superseded.

    A removal supersedes the additions that it saw, and survives until a reset sees it.
    """

    def is_in(about: Sequence[Deed]) -> bool:
        removals = [deed for deed in about if deed.name != "add"]
        return any(deed.name == "add" for deed in latest(about)) and not any(
            deed.name == "remove" for deed in latest(removals)
        )

    return _elements(deeds, value, is_in)


def _elements(deeds: Sequence[Deed], value: PlainValue, is_in: Callable[[Sequence[Deed]], bool]) -> str:
    about: dict[bytes, list[Deed]] = defaultdict(list)
    wholes = [deed for deed in deeds if not deed.operation.arguments]
    elements: dict[bytes, PlainValue] = {}
    for deed in deeds:
        if deed.operation.arguments:
            key = encode(deed.argument)
            elements[key] = deed.argument
            about[key].append(deed)
    expected = {key for key, named in about.items() if is_in(in_order([*named, *wholes]))}
    found = {encode(element): element for element in (value if isinstance(value, list | tuple) else ())}
    lost = [elements[key] for key in sorted(expected - found.keys())]
    extra = [found[key] for key in sorted(found.keys() - expected)]
    return f"lacks {_cut(lost)} and has {_cut(extra)} too much" if lost or extra else ""


# --- registers and flags


def one_of_the_latest(deeds: Sequence[Deed], value: PlainValue) -> str:
    """The value comes from a write that no other write or clear superseded."""
    return _one_of(latest(deeds), value)


def one_of_the_first(deeds: Sequence[Deed], value: PlainValue) -> str:
    """The value comes from a write that was not cleared and that saw no other uncleared write."""
    writes = kept(deeds, ["set"], "clear")
    return _one_of(
        [deed for deed in writes if not any(deed.saw(other) for other in writes if other is not deed)], value
    )


def all_of_the_latest(deeds: Sequence[Deed], value: PlainValue) -> str:
    """The values are those of all writes that no other write or clear superseded."""
    expected = {encode(deed.argument) for deed in latest(deeds) if deed.name == "set"}
    found = {encode(each) for each in (value if isinstance(value, list | tuple) else ())}
    return "" if expected == found else f"is {_cut(value)}, expected {len(expected)} values, of {len(found)} found"


def _one_of(writes: Iterable[Deed], value: PlainValue) -> str:
    allowed = [deed.argument for deed in writes if deed.name == "set"]
    if value in allowed or (value is None and not allowed):
        return ""
    return f"is {_cut(value)}, expected one of {_cut(allowed)}"


def greatest(deeds: Sequence[Deed], value: PlainValue) -> str:
    """The value is the maximum of the surviving writes."""
    return _expect(max(_standing(deeds), default=None), value)


def least(deeds: Sequence[Deed], value: PlainValue) -> str:
    """The value is the minimum of the surviving writes."""
    return _expect(min(_standing(deeds), default=None), value)


def _standing(deeds: Sequence[Deed]) -> list[Any]:
    """Returns the numbers whose writes no clear or later write superseded."""
    return [deed.argument for deed in latest(deeds) if deed.name == "set"]


def enable_wins(deeds: Sequence[Deed], value: PlainValue) -> str:
    """The flag is on if an enable is among its operations that were not superseded."""
    return _expect(any(deed.name == "enable" for deed in latest(deeds)), bool(value))


def disable_wins(deeds: Sequence[Deed], value: PlainValue) -> str:
    """The flag is on if its operations that were not superseded include an enable and no disable."""
    names = {deed.name for deed in latest(deeds)}
    return _expect("enable" in names and "disable" not in names, bool(value))


def ballots(deeds: Sequence[Deed], value: PlainValue) -> str:
    """Each replica's last vote counts, unless it was withdrawn or a reset superseded it."""
    valid = kept(deeds, ["vote"], "reset")
    counted = [
        own[-1].argument
        for own in _by_replica(deed for deed in _applied(deeds) if deed.name != "reset").values()
        if own[-1] in valid
    ]
    expected = {"against": counted.count(False), "for": counted.count(True)}
    return _expect(expected, value or {"against": 0, "for": 0})


# --- maps


def latest_puts(deeds: Sequence[Deed], value: PlainValue) -> str:
    """Each key has the value of a put that no other operation on that key superseded."""
    held = value if isinstance(value, dict) else {}
    wholes = [deed for deed in deeds if not deed.operation.arguments]
    problems = []
    for key in sorted({deed.argument for deed in deeds if deed.operation.arguments} | held.keys()):
        about = [deed for deed in deeds if deed.operation.arguments and deed.argument == key]
        allowed = [deed.operation.arguments[1] for deed in latest(in_order([*about, *wholes])) if deed.name == "put"]
        if (key in held) != bool(allowed) or (key in held and held[key] not in allowed):
            problems.append(f"{key} is {_cut(held.get(key))}, expected one of {_cut(allowed)}")
    return "; ".join(problems)


def counters_by_key(deeds: Sequence[Deed], value: PlainValue) -> str:
    """Each key is a counter, with removals of the key as resets."""
    held = value if isinstance(value, dict) else {}
    return _nested_entries(
        deeds, {(key, "PNCounter"): inner for key, inner in held.items()}, kind_of=lambda deed: "PNCounter"
    )


def nested(deeds: Sequence[Deed], value: PlainValue) -> str:
    """Each key and type follows that type's specification, with removals of the key as resets."""
    held = value if isinstance(value, dict) else {}
    entries = {
        (key, kind): inner for key, kinds in held.items() if isinstance(kinds, dict) for kind, inner in kinds.items()
    }
    return _nested_entries(deeds, entries, kind_of=lambda deed: str(deed.operation.arguments[1]))


def pairs(deeds: Sequence[Deed], value: PlainValue) -> str:
    """A key-value pair is present if an addition of it survives. A removal may name a whole key."""
    held = value if isinstance(value, dict) else {}
    found = {(key, encode(each)) for key, bound in held.items() if isinstance(bound, list | tuple) for each in bound}
    named = {(deed.argument, encode(deed.operation.arguments[1])) for deed in deeds if deed.operation.arguments[1:]}
    expected = set()
    for key, data in named:
        about = [deed for deed in deeds if _names_pair(deed, key, data)]
        if any(deed.name == "add_binding" for deed in latest(about)):
            expected.add((key, data))
    lost, extra = sorted(expected - found), sorted(found - expected)
    return f"lacks {_cut(lost)} and has {_cut(extra)} too much" if lost or extra else ""


def _names_pair(deed: Deed, key: str, data: bytes) -> bool:
    arguments = deed.operation.arguments
    return not arguments or (arguments[0] == key and (len(arguments) == 1 or encode(arguments[1]) == data))


def unwritten(deeds: Sequence[Deed], value: PlainValue) -> str:
    """Every key was written by some call. Checking more would need a causally closed history."""
    held = value if isinstance(value, dict) else {}
    invented = sorted(held.keys() - {deed.argument for deed in _applied(deeds) if deed.name == "update"})
    return f"has {_cut(invented)}, which nobody wrote" if invented else ""


def documents(deeds: Sequence[Deed], value: PlainValue) -> str:
    """The object `o` is a map of puts. The list `l` holds the inserted items that were not removed, in any order."""
    held = value if isinstance(value, dict) else {}
    fields = [replace(deed, operation=meant) for deed in deeds if (meant := _meant_for_field(deed)) is not None]
    problem = latest_puts(fields, held.get("o"))
    removals = [
        deed for deed in deeds if not deed.operation.arguments or (deed.name, deed.argument) == ("delete", ("l",))
    ]
    inserted = [deed for deed in deeds if deed.name in {"insert", "extend"}]
    expected = sorted(
        str(text)
        for deed in inserted
        if stands(deed, removals)
        for text in (deed.operation.arguments[-1:] if deed.name == "insert" else _items(deed.operation.arguments[-1]))
    )
    found = sorted(map(str, _items(held.get("l", ()))))
    return "; ".join(each for each in (problem, "" if expected == found else f"l {_expect(expected, found)}") if each)


def _meant_for_field(deed: Deed) -> Operation | None:
    path, *rest = deed.operation.arguments or (("o",),)
    steps = _items(path)
    if steps[0] != "o":
        return None
    if len(steps) == 1:
        return Operation("clear")
    return Operation("put", (steps[1], *rest)) if deed.name == "set" else Operation("remove", (steps[1],))


def _items(value: PlainValue) -> Sequence[PlainValue]:
    assert isinstance(value, list | tuple)
    return value


def writings(deeds: Sequence[Deed], value: PlainValue) -> str:
    """Each fragment was written and appears once, and no replacement or clear of the text superseded it."""
    text = value or ""
    assert isinstance(text, str)
    ends = [deed for deed in deeds if deed.name != "insert"]
    standing = {str(deed.operation.arguments[-1]) for deed in deeds if deed.operation.arguments and stands(deed, ends)}
    found = [f"{part}]" for part in text.split("]")[:-1]]
    extra = [part for part in found if part not in standing]
    doubled = len(found) != len(set(found)) or "".join(found) != text
    return f"has {_cut(extra or text)}, which should not be there" if extra or doubled else ""


def typed(deeds: Sequence[Deed], value: PlainValue) -> str:
    """Words survive until a clear that saw both them and every other update that may carry them."""
    editors = [deed for deed in deeds if deed.name == "merge"]
    clears = [deed for deed in deeds if deed.name == "clear" and deed.is_applied]
    cleared = [{deed for deed in deeds if clear.saw(deed)} for clear in clears]
    shown, known, problems = set(_words(value or b"\x00\x00")), set[str](), []
    for editor in editors:
        carriers = _carriers(editor, deeds)
        known |= (words := set(_words(editor.argument)))
        if editor.is_applied and not words <= shown and all(carriers.isdisjoint(seen) for seen in cleared):
            problems.append(f"lacks {_cut(words)}")
        if words & shown and any(carriers <= seen for seen in cleared):
            problems.append(f"still has {_cut(words)}")
    return "; ".join(problems) or (f"has {_cut(shown - known)}, which nobody wrote" if shown - known else "")


def _carriers(editor: Deed, deeds: Iterable[Deed]) -> set[Deed]:
    """Returns the deeds that may carry an editor's words: its node's later updates, and rewrites that saw them."""
    carriers, firsts = {editor}, dict[tuple[int, bytes], int]()
    for deed in (editor, *deeds):
        event = deed.call.event
        if event is None or deed.name == "clear":
            continue
        log = event.shard, event.replica_id
        is_later = event.first > firsts.get(log, event.first)
        if deed is editor or is_later or (deed.name == "rewrite" and any(deed.saw(other) for other in carriers)):
            carriers.add(deed)
            firsts.setdefault(log, event.first)
    return carriers


def _words(update: Any) -> list[str]:
    return [block.content.decode() for blocks in parse(update).runs.values() for block in blocks]


RESETS: Final = {"PNCounter": "reset", "ORSet": "clear", "MVRegister": "clear", "EWFlag": "disable"}


def _nested_entries(
    deeds: Sequence[Deed], held: dict[tuple[str, str], PlainValue], kind_of: Callable[[Deed], str]
) -> str:
    changes = [deed for deed in deeds if deed.name not in {"remove", "clear"}]
    entries = {(deed.argument, kind_of(deed)) for deed in changes} | held.keys()
    problems = []
    for key, kind in sorted(entries):
        inner = [_inner(deed, kind) for deed in deeds if _is_about(deed, key, kind, kind_of)]
        problem = SPECIFICATIONS[kind](inner, held.get((key, kind)))
        if problem:
            problems.append(f"{key}/{kind} {problem}")
    return "; ".join(problems)


def _is_about(deed: Deed, key: str, kind: str, kind_of: Callable[[Deed], str]) -> bool:
    if deed.name == "clear":
        return True
    return bool(deed.argument == key) and (deed.name == "remove" or kind_of(deed) == kind)


def _inner(deed: Deed, kind: str) -> Deed:
    """Translates an operation on a map into the equivalent operation on one of its values."""
    if deed.name in {"remove", "clear"}:
        meant = Operation(RESETS[kind])
    elif deed.name == "update":
        _, _, name, *rest = deed.operation.arguments
        meant = Operation(str(name), tuple(rest))
    else:
        meant = Operation(deed.name, deed.operation.arguments[1:])
    return replace(deed, operation=meant)


SPECIFICATIONS: Final[dict[str, Specification]] = {
    "BoundedCounter": bounded,
    "DWFlag": disable_wins,
    "EWFlag": enable_wins,
    "ExactCounter": summed,
    "FWWRegister": one_of_the_first,
    "GCounter": running_sums,
    "GSet": add_wins,
    "JsonDocument": documents,
    "LWWMap": latest_puts,
    "LWWRegister": one_of_the_latest,
    "MVRegister": all_of_the_latest,
    "MaxRegister": greatest,
    "MinRegister": least,
    "ORMap": nested,
    "ORMultiMap": pairs,
    "ORSet": add_wins,
    "PNCounter": running_sums,
    "PNCounterMap": counters_by_key,
    "RWMap": unwritten,
    "RWSet": remove_wins,
    "Text": writings,
    "TwoPhaseSet": two_phase,
    "UWMap": unwritten,
    "Vote": ballots,
    "YDocument": typed,
}
"""By data type."""

SUMS_SURVIVE_LOSS: Final = frozenset({"BoundedCounter", "GCounter", "ORMap", "PNCounter", "PNCounterMap", "Vote"})
"""Types that store one number for each replica.

After a disk loss, a lost deed's amount may survive in a later sum, so the applied deeds do not determine the value.
"""


def _expect(expected: object, value: object) -> str:
    return "" if expected == value else f"is {_cut(value)}, what was done makes {_cut(expected)}"


def _cut(value: object) -> str:
    return f"{value!r:.120}"

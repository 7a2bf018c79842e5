"""Computes the operations that give an entry an earlier value again.

Joining an earlier state would change nothing, because the entry's causal context already covers it. Where a type allows
it, only the parts that differ are written, so that concurrent updates of the other parts survive.
"""

from collections.abc import Callable, Iterator, Mapping
from typing import Any, Final

from crdtmesh.crdts.core import values
from crdtmesh.crdts.core.keyed_dots import REMOVED
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.errors import InvalidOperation
from crdtmesh.crdts.yjs.text_updates import INSERT_BYTES_MAX
from crdtmesh.crdts.yjs.yjs_merging import split

_INSERT_CHARS_MAX: Final = INSERT_BYTES_MAX // 4


def revert(type_name: str, current: Any, wanted: Any) -> list[Operation]:
    """Returns the operations that turn one plain value into a different value. `current` is None if it is absent.

    Raises:
        InvalidOperation: one writer can't produce the value.
    """
    if type_name not in _BY_TYPE:
        raise InvalidOperation(f"a {type_name} can't be written again from its value")
    return list(_BY_TYPE[type_name](current, wanted))


def revert_two_phase_set(current: Any, wanted: Any, store: Any) -> list[Operation]:
    """Like `revert`, for a `TwoPhaseSet`. Its value lacks the permanent removals, so they are read from its store."""
    if is_same(current, wanted):
        return []
    removed = [values.decode(key[len(REMOVED) :]) for key in sorted(store.keys) if key.startswith(REMOVED)]
    return [Operation("reset"), *(Operation("remove", (each,)) for each in removed), *_set(None, wanted)]


def is_same(a: Any, b: Any) -> bool:
    """Compares plain values of any size as their encodings compare: `True`, `1` and `1.0` differ."""
    pending = [(a, b)]  # no recursion, because a stored JSON value may have any depth
    while pending:
        one, other = pending.pop()
        if isinstance(one, Mapping) and isinstance(other, Mapping):
            if one.keys() != other.keys():
                return False
            pending.extend([(one[key], other[key]) for key in one])
        elif isinstance(one, list | tuple) and isinstance(other, list | tuple):
            if len(one) != len(other):
                return False
            pending.extend(zip(one, other, strict=True))
        elif type(one) is not type(other) or one != other:
            return False
    return True


def _without(elements: Any, others: Any) -> list[Any]:
    encoded = {values.encode(other) for other in others or ()}
    return [element for element in elements or () if values.encode(element) not in encoded]


def _set(current: Any, wanted: Any) -> Iterator[Operation]:
    for element in _without(current, wanted):
        yield Operation("remove", (element,))
    for element in _without(wanted, current):
        yield Operation("add", (element,))


def _growing_set(current: Any, wanted: Any) -> Iterator[Operation]:
    if _without(current, wanted):
        yield Operation("reset")
        current = None
    yield from _set(current, wanted)


def _counter(current: Any, wanted: Any) -> Iterator[Operation]:
    if current is None and wanted == 0:  # an amount of 0 would not create the entry
        yield Operation("increment", (1,))
        current = 1
    if difference := wanted - (current or 0):
        yield Operation("increment" if difference > 0 else "decrement", (abs(difference),))


def _growing_counter(current: Any, wanted: Any) -> Iterator[Operation]:
    if (current or 0) > wanted:
        yield Operation("reset")
        current = 0
    yield from _counter(current or 0, wanted)


def _bounded_counter(current: Any, wanted: Any) -> Iterator[Operation]:
    return _counter(None if current is None else current["value"], wanted["value"])


def _flag(_: Any, wanted: Any) -> Iterator[Operation]:
    yield Operation("enable" if wanted else "disable")


def _last_write(_: Any, wanted: Any) -> Iterator[Operation]:
    yield Operation("set", (wanted,))


def _register(_: Any, wanted: Any) -> Iterator[Operation]:
    yield Operation("clear")  # the current value might win over the write
    yield Operation("set", (wanted,))


def _multi_value(_: Any, wanted: Any) -> Iterator[Operation]:
    if len(wanted) != 1:
        raise InvalidOperation(f"an MVRegister has {len(wanted)} concurrent values; set one of them: {wanted!r:.200}")
    yield Operation("set", (wanted[0],))


def _text(_: Any, wanted: Any) -> Iterator[Operation]:
    if wanted is None:
        raise InvalidOperation("a Text can't be read without the extra: pip install 'crdtmesh[text]'")
    yield Operation("set", (wanted[:_INSERT_CHARS_MAX],))
    for start in range(_INSERT_CHARS_MAX, len(wanted), _INSERT_CHARS_MAX):
        yield Operation("insert", (start, wanted[start : start + _INSERT_CHARS_MAX]))


def _y_document(_: Any, wanted: Any) -> Iterator[Operation]:
    yield Operation("clear")
    for update in split(wanted):
        yield Operation("merge", (update,))


def _json(current: Any, wanted: Any, path: tuple[str, ...] = ()) -> Iterator[Operation]:
    current = current or {}
    for key in _changed_keys(current, wanted):
        if isinstance(current.get(key), Mapping) and isinstance(wanted[key], Mapping) and wanted[key]:
            yield from _json(current[key], wanted[key], (*path, key))
        else:
            yield Operation("set", ([*path, key], wanted[key]))
    for key in _without(current, wanted):
        yield Operation("delete", ([*path, key],))


def _changed_keys(current: Any, wanted: Any) -> list[str]:
    return [key for key in wanted if not current or key not in current or not is_same(current[key], wanted[key])]


def _removed_keys(current: Any, wanted: Any) -> list[Operation]:
    return [Operation("remove", (key,)) for key in _without(current, wanted)]


def _value_map(current: Any, wanted: Any) -> Iterator[Operation]:
    yield from _removed_keys(current, wanted)
    for key in _changed_keys(current, wanted):
        yield Operation("put", (key, wanted[key]))


def _row(current: Any, wanted: Any) -> Iterator[Operation]:
    if _without(current, wanted) or not wanted:  # no operation removes a field
        yield Operation("clear")
    if wanted:
        yield Operation("insert", (wanted, None, "overwrite"))


def _counter_map(current: Any, wanted: Any) -> Iterator[Operation]:
    yield from _removed_keys(current, wanted)
    for key in _changed_keys(current, wanted):
        for operation in _counter((current or {}).get(key), wanted[key]):
            yield Operation(operation.name, (key, *operation.arguments))


def _mixed_map(current: Any, wanted: Any) -> Iterator[Operation]:
    yield from _removed_keys(current, wanted)
    for key in _changed_keys(current, wanted):
        by_type = (current or {}).get(key, {})
        if _without(by_type, wanted[key]):
            yield Operation("remove", (key,))
            by_type = {}
        for type_name in _changed_keys(by_type, wanted[key]):
            for operation in revert(type_name, by_type.get(type_name), wanted[key][type_name]):
                yield Operation("update", (key, type_name, operation.name, *operation.arguments))


# A `Vote` is missing, because each of its ballots belongs to another replica.
_BY_TYPE: Final[Mapping[str, Callable[[Any, Any], Iterator[Operation]]]] = {
    "BoundedCounter": _bounded_counter,
    "DWFlag": _flag,
    "EWFlag": _flag,
    "ExactCounter": _counter,
    "FWWRegister": _register,
    "GCounter": _growing_counter,
    "GSet": _growing_set,
    "JsonDocument": _json,
    "LWWMap": _value_map,
    "LWWRegister": _last_write,
    "MVRegister": _multi_value,
    "MaxRegister": _register,
    "MinRegister": _register,
    "ORMap": _mixed_map,
    "ORMultiMap": _value_map,
    "ORSet": _set,
    "PNCounter": _counter,
    "PNCounterMap": _counter_map,
    "RWMap": _mixed_map,
    "RWSet": _set,
    "Row": _row,
    "Text": _text,
    "UWMap": _mixed_map,
    "YDocument": _y_document,
}

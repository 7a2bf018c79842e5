"""Reads queued work without the fields that an operator has given up (`crdtmesh calls ignore-field`).

A field is dropped only where its class lacks it. Checks are nested functions of one value, so the reading that is in
progress reaches them through a context variable.
"""

from collections.abc import Callable, Collection, Container, Iterator, Sequence
from contextvars import ContextVar
from typing import Any, Final, NamedTuple, TypeVar

from crdtmesh.common.field_paths import name_in
from crdtmesh.wire import payloads
from crdtmesh.wire.model_notes import children_of

T = TypeVar("T")


class _Dropped(NamedTuple):
    read: Any  # the handler's object, or the JSON of its keyword arguments
    fields: dict[str, Any]
    source: Any  # its object in the argument's JSON
    path: Sequence[object]  # stands for its place if `source` is a copy, as of JSON within a string


class OtherFields:
    """What the node knows about the fields of other releases, and what one turn's argument was read without.

    Attributes:
        paths: the `field_paths` that only other releases of the action declare.
        ignored: the names of the fields that may be dropped.
        dropped_paths: where the argument had the fields that were dropped, in sorted order.
        unknown: the names of the unknown fields that were found and not dropped.
    """

    __slots__ = ("dropped", "dropped_paths", "ignored", "paths", "unknown")

    def __init__(self, paths: Sequence[str], ignored: Collection[str] = ()) -> None:
        self.paths = paths
        self.ignored = ignored
        self.dropped: list[_Dropped] = []
        self.unknown: list[str] = []
        self.dropped_paths: list[str] = []

    def read(self, check: Callable[[Any], T], value: Any) -> T:
        """Runs a check that drops the ignored fields. Try the plain check first, because a union may have them."""
        token = _READING.set(self)
        try:
            read = check(value)
        finally:
            _READING.reset(token)
        if not self.dropped:
            return check(value)  # only an ignored field may turn a refusal into a success
        self.dropped_paths = self._paths_in(value)
        return read

    def blamed(self, error: Exception) -> str:
        """Returns the unknown field that an error of `read` is about, or "". A union's other members find more."""
        of_others = set(map(name_in, self.paths))  # the error of a union may name no field
        return next((name for name in self.unknown if name in of_others or name[:60] in str(error)), "")

    def _paths_in(self, argument: Any) -> list[str]:
        paths = dict(_paths_by_id(argument))
        places = [(paths.get(id(each.source), each.path), each.fields) for each in self.dropped]
        return sorted({repr((*path, name)) for path, fields in places for name in fields})

    def put_back(self, argument: Any, type_url: str, payload: bytes) -> bytes:
        """Returns an encoded argument with the dropped fields, to derive the id of a nested call or a job from it.

        An earlier attempt may have made the request on the other release, whose objects had these fields.
        """
        if not self.dropped or type_url != payloads.JSON_TYPE_URL:
            return payload
        plain = payloads.decode(type_url, payload)
        return payloads.encode_object(plain)[1] if self._add_to(argument, plain) else payload

    def _add_to(self, value: Any, plain: Any) -> bool:
        found = [each for each in self.dropped if each.read is value]
        found += [each for each in self.dropped if type(each.read) is dict and each.read == plain]
        # A model's JSON may have aliases as its keys.
        parts, children = children_of(plain), children_of(value)
        in_order = parts.values() if len(parts) == len(children) else map(parts.get, children)
        changes = [self._add_to(*pair) for pair in zip(children.values(), in_order, strict=True)]
        if found and isinstance(plain, dict):
            plain.update(found[0].fields)
        return bool(found) or any(changes)


def _paths_by_id(argument: Any) -> Iterator[tuple[int, Sequence[object]]]:
    """Yields the place of each object and list. It does not recurse, because an untyped field may have any depth."""
    pending: list[tuple[Any, Sequence[object]]] = [(argument, ())]
    while pending:
        value, path = pending.pop()
        yield id(value), path
        pending += [(part, (*path, step)) for step, part in children_of(value).items() if isinstance(part, dict | list)]


_READING: Final[ContextVar[OtherFields | None]] = ContextVar("other_fields", default=None)


def is_dropping() -> bool:
    """Whether a check runs within `OtherFields.read`."""
    return _READING.get() is not None


def try_check(check: Callable[[Any], T], value: Any) -> T:
    """Runs one of several alternative checks. If it fails, the fields that it has dropped do not count."""
    if (others := _READING.get()) is None:
        return check(value)
    count = len(others.dropped)
    try:
        return check(value)
    except Exception:
        del others.dropped[count:]
        raise


def split_ignored(value: dict[str, Any], known: Container[str]) -> tuple[dict[str, Any], dict[str, Any]]:
    """Splits an object's JSON into the fields to read and those to drop."""
    if (others := _READING.get()) is None:
        return value, {}
    unknown = [name for name in value if name not in known]
    dropped = {name: value[name] for name in unknown if name in others.ignored}
    others.unknown += [name for name in unknown if name not in dropped]
    return {name: item for name, item in value.items() if name not in dropped}, dropped


def record_dropped(read: T, dropped: dict[str, Any], source: Any, path: Sequence[object] = ()) -> T:
    """Remembers the fields that an object was read without, and returns the object."""
    if dropped and (others := _READING.get()) is not None:
        others.dropped.append(_Dropped(read, dropped, source, path))
    return read

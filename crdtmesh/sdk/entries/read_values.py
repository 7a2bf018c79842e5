"""Converts replicated state for Python users: decodes opaque states, and reassembles watched sets and maps.

A node stores an opaque state as the parts of a protobuf `Any`, and a watch reports only the changes of a large set.
This module restores the full value in both cases. `wire.values` handles the wire messages.
"""

import re
from bisect import bisect_left
from collections.abc import Iterable, Mapping
from typing import Any, Final

from crdtmesh.crdts.core.values import PlainValue, encode
from crdtmesh.wire import payloads

# The segments between the host and the name are the versions of nested classes; see `common.state_versions`.
_TYPE_URL: Final = re.compile(r"[\w.-]+/(?:[^/]+/)*[\w.]+")


class JsonState(dict[str, Any]):
    """A single-writer state that is a JSON object; equal to the plain dict.

    Attributes:
        type_url: the type URL with which the state was written.
        tags: stored with the state; see `Context.tags`.
    """

    __slots__ = ("tags", "type_url")

    def __init__(self, fields: Mapping[str, Any], type_url: str, tags: Mapping[str, str]) -> None:
        super().__init__(fields)
        self.type_url = type_url
        self.tags = dict(tags)


def readable(value: PlainValue) -> Any:
    """Like `decoded_state`, but leaves a state with versions of nested classes as type URL, bytes and tags.

    Reads and watches have always returned such a state in that form, so programs decode it themselves.
    """
    match value:
        case [str(type_url), bytes(), Mapping()] if type_url.count("/") == 1:
            return decoded_state(value)
    return value


def decoded_state(value: Any) -> Any:
    """Returns an entry's value, with an opaque state decoded as a `JsonState` or a protobuf message.

    A message whose class this process has not loaded is returned as type URL, bytes and tags.
    """
    match value:
        case [str(type_url), bytes(data), Mapping() as tags] if _TYPE_URL.fullmatch(type_url):
            try:
                found = payloads.decode_known(type_url, data)
            except payloads.PayloadError:
                return value
            if isinstance(found, dict):
                return JsonState(found, type_url, {str(name): str(text) for name, text in tags.items()})
            return value if found is None else found
    return value


class WatchedSet:
    """The elements of one watched set, sorted by their canonical bytes.

    Args:
        elements: the initial elements, already sorted.
    """

    __slots__ = ("_elements", "_keys")

    def __init__(self, elements: Iterable[PlainValue]) -> None:
        self._elements = list(elements)
        self._keys = [encode(element) for element in self._elements]

    def change(self, added: Iterable[PlainValue], removed: Iterable[PlainValue]) -> tuple[PlainValue, ...]:
        """Applies a change and returns all elements. Takes O(elements), mostly for copying."""
        for element in removed:
            at = self._find(encode(element))
            if at is not None:
                del self._keys[at], self._elements[at]
        for element in added:
            key = encode(element)
            if self._find(key) is None:
                at = bisect_left(self._keys, key)
                self._keys.insert(at, key)
                self._elements.insert(at, element)
        return tuple(self._elements)

    def _find(self, key: bytes) -> int | None:
        at = bisect_left(self._keys, key)
        return at if at < len(self._keys) and self._keys[at] == key else None


def with_changes(
    before: Mapping[str, Any],
    added: Mapping[str, Any],
    removed: Iterable[str],
    changed: Mapping[str, tuple[Any, Any]],
) -> dict[str, Any]:
    """Returns a map or document with a change applied and its keys sorted."""
    after = {**before, **added, **{key: new for key, (_, new) in changed.items()}}
    for key in removed:
        after.pop(key, None)
    return dict(sorted(after.items())) if added else after

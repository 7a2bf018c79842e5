"""Finds the field of a request that names an actor's instance: the one with the option `actor_id`. No I/O."""

from __future__ import annotations

import itertools
from collections.abc import Callable, Iterable, Iterator
from typing import Any, NamedTuple

from google.protobuf.descriptor import Descriptor, FieldDescriptor
from google.protobuf.message import Message

IsId = Callable[[FieldDescriptor], bool]
FieldPath = tuple[str, ...]


class InstanceField(NamedTuple):
    """Where the requests of a method name their instance.

    Attributes:
        path: the field and the messages around it, outermost first; empty if no field names the instance.
        problem: why `path` is empty.
    """

    path: FieldPath = ()
    problem: str = ""

    @property
    def is_top_level(self) -> bool:
        """Whether the field belongs to the request itself."""
        return len(self.path) == 1

    @property
    def why_missing(self) -> str:
        """Why a request names no instance, if `name_in` returns no name for it."""
        return self.problem or f"{'.'.join(self.path)} is empty"

    def name_in(self, request: Message) -> str:
        """Returns the instance's name; empty if the field is empty, or a message around it is not set."""
        holder = self._holder_in(request)
        return "" if holder is None else str(getattr(holder, self.path[-1]))

    def omitted_in(self, request: Message) -> FieldDescriptor | None:
        """Returns the field if its message is set, but it has no value on the wire. A number then reads as 0."""
        holder: Any = self._holder_in(request)
        if holder is None or any(field.name == self.path[-1] for field, _ in holder.ListFields()):
            return None
        omitted: FieldDescriptor = holder.DESCRIPTOR.fields_by_name[self.path[-1]]
        return omitted

    def _holder_in(self, request: Message) -> Message | None:
        """Returns the message that has the field, or None if that is not set."""
        for name in self.path[:-1]:
            if not request.HasField(name):
                return None
            request = getattr(request, name)
        return request if self.path else None


def instance_field(kind: Descriptor, is_id: IsId, in_paths: Iterable[str]) -> InstanceField:
    """Chooses the first top-level field with the option, else the one in the HTTP paths, else the only nested one.

    Args:
        kind: the request's type.
        is_id: returns whether a field has the option.
        in_paths: the fields that the method's HTTP paths capture, such as `note.name`.
    """
    for field in kind.fields:
        if is_id(field):
            return InstanceField((field.name,))
    captured = sorted({tuple(text.split(".")) for text in in_paths})
    found = [path for path in captured if _leads_to_id(kind, path, is_id)]
    found = found or list(itertools.islice(_nested_ids(kind, is_id, frozenset()), 2))
    if not found:
        return InstanceField(problem=f"{kind.full_name} has no field with the option actor_id outside lists and maps")
    if len(found) > 1:
        first, second, *_ = map(".".join, found)
        return InstanceField(problem=f"both {first} and {second} have the option actor_id")
    return InstanceField(found[0])


def _leads_to_id(kind: Descriptor, path: FieldPath, is_id: IsId) -> bool:
    *outer, last = path
    for name in outer:
        inner = dict(_messages_in(kind)).get(name)
        if inner is None:
            return False
        kind = inner
    return last in _ids_in(kind, is_id)


def _nested_ids(kind: Descriptor, is_id: IsId, outer: frozenset[Descriptor]) -> Iterator[FieldPath]:
    """Yields the paths of the fields with the option. A path enters no type twice, because types may be recursive."""
    for name in _ids_in(kind, is_id):
        yield (name,)
    outer |= {kind}
    for name, inner in _messages_in(kind):
        # Without this check, the search would take exponential time in types that share many subtypes.
        if _contains_id(inner, is_id, outer):
            for path in _nested_ids(inner, is_id, outer):
                yield (name, *path)


def _contains_id(kind: Descriptor, is_id: IsId, excluded: frozenset[Descriptor]) -> bool:
    seen = set(excluded)
    waiting = [kind]
    while waiting:
        kind = waiting.pop()
        if kind in seen:
            continue
        if _ids_in(kind, is_id):
            return True
        seen.add(kind)
        waiting += [inner for _, inner in _messages_in(kind)]
    return False


def _ids_in(kind: Descriptor, is_id: IsId) -> list[str]:
    return [field.name for field in kind.fields if not field.is_repeated and not field.message_type and is_id(field)]


def _messages_in(kind: Descriptor) -> list[tuple[str, Descriptor]]:
    return [(field.name, field.message_type) for field in kind.fields if field.message_type and not field.is_repeated]

"""Columns and numbered names: how a batch on a stream is written and read, at either end.

Decides the bound on numbers, when a batch is cut, and which batches are malformed. Each end numbers its own names.
Writers pass None for a column that is mostly empty: protobuf takes as long for an empty list as for one with an item.
"""

from __future__ import annotations

import itertools
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Final, Generic, TypeVar

from crdtmesh.wire.gen.crdtmesh.v1 import actors_pb2
from crdtmesh.wire.gen.spawn.actors import actor_pb2

T = TypeVar("T")
Address = TypeVar("Address", bound="tuple[str, str, str]")

# A third byte of varint per item would cost more than binding again; 65,535 addresses of 300 bytes are 20 MB a stream.
HANDLES_MAX: Final = 65_535
NAMES_SIZE_CHARS_MAX: Final = 32 * 1024 * 1024

# Clients in other languages refuse messages above 4 MiB by default: a batch is cut well below, and only a single item
# may exceed it.
BATCH_SIZE_BYTES_MAX: Final = 1024 * 1024
BATCH_ITEMS_MAX: Final = 4096


class MalformedBatch(Exception):
    """The other end broke the rules of the stream; nothing of the batch was used."""


class Numbers(Generic[T]):
    """The numbers that this end gives to names; new ones are collected for the batch that uses them.

    Use it for one batch after another: the names of a batch, of at most `BATCH_ITEMS_MAX` items, then `take_new`.

    Args:
        nothing: the name that has number 0 without being told.

    Attributes:
        new: the bindings that were not taken yet; most batches have none.
    """

    __slots__ = ("_given", "_nothing", "new")

    def __init__(self, nothing: T | None = None) -> None:
        self._nothing = nothing
        self._given: dict[T, int] = {}
        self.new: list[tuple[int, T]] = []

    def of(self, name: T) -> int:
        """The number of a name."""
        number = self._given.get(name)
        if number is None:
            if name == self._nothing:
                return 0
            number = self._given[name] = len(self._given) + 1
            self.new.append((number, name))
        return number

    def of_all(self, names: Iterable[T]) -> list[int]:
        """The numbers of a column of names."""
        given = self._given
        return [given.get(name) or self.of(name) for name in names]

    def __contains__(self, name: T) -> bool:
        return name in self._given

    def take_new(self) -> list[tuple[int, T]]:
        """The new bindings for this batch. Where the next one could give too many numbers, numbering begins anew."""
        new = self.new
        if new:
            self.new = []
            if len(self._given) > HANDLES_MAX - BATCH_ITEMS_MAX:
                self._given.clear()
        return new


class NameBinder:
    """The names of this end on a stream of calls or turns, each kind with numbers of its own."""

    __slots__ = ("actions", "actors", "type_urls")

    def __init__(self) -> None:
        self.actors: Numbers[tuple[str, str, str]] = Numbers()
        self.actions: Numbers[str] = Numbers()
        self.type_urls: Numbers[str] = Numbers("")

    def take_new(self) -> list[actors_pb2.Binding]:
        """The bindings of this batch."""
        if not (self.actors.new or self.actions.new or self.type_urls.new):
            return []
        found = [
            actors_pb2.Binding(handle=number, actor=actor_pb2.ActorId(system=system, name=name, parent=parent))
            for number, (system, name, parent) in self.actors.take_new()
        ]
        found += [actors_pb2.Binding(handle=number, action=name) for number, name in self.actions.take_new()]
        found += [actors_pb2.Binding(handle=number, type_url=url) for number, url in self.type_urls.take_new()]
        return found


class BoundNames(Generic[Address]):
    """The names that the other end has bound on this stream. Handle 0 of a type URL is the empty one.

    Args:
        address: makes an actor's address of its system, name and parent.
    """

    __slots__ = ("_address", "_size_chars", "actions", "actors", "type_urls")

    def __init__(self, address: Callable[[str, str, str], Address]) -> None:
        self._address = address
        self._size_chars = 0
        self.actors: dict[int, Address] = {}
        self.actions: dict[int, str] = {}
        self.type_urls: dict[int, str] = {0: ""}

    def bind(self, bindings: Iterable[actors_pb2.Binding]) -> None:
        """Takes new bindings.

        Raises:
            MalformedBatch: a handle is out of range or names nothing, or there are too many names.
        """
        for binding in bindings:
            handle = binding.handle
            check_handle(handle)
            target = binding.WhichOneof("target")
            if target == "actor":
                actor = self._address(binding.actor.system, binding.actor.name, binding.actor.parent)
                self._size_chars += sum(map(len, actor)) - sum(map(len, self.actors.get(handle, ())))
                self.actors[handle] = actor
            elif target == "action":
                self._size_chars += len(binding.action) - len(self.actions.get(handle, ""))
                self.actions[handle] = binding.action
            elif target == "type_url":
                self._size_chars += len(binding.type_url) - len(self.type_urls.get(handle, ""))
                self.type_urls[handle] = binding.type_url
            else:
                raise MalformedBatch(f"binding of handle {handle} names nothing")
            check_names(self._size_chars)


def check_handle(handle: int) -> None:
    """Refuses a number that no name may have.

    Raises:
        MalformedBatch: it is out of range.
    """
    if not 0 < handle <= HANDLES_MAX:
        raise MalformedBatch(f"handle 1 to {HANDLES_MAX} expected, got {handle}")


def check_names(size_chars: int) -> None:
    """Refuses names that are too long together.

    Raises:
        MalformedBatch: they are.
    """
    if size_chars > NAMES_SIZE_CHARS_MAX:
        raise MalformedBatch(f"names of at most {NAMES_SIZE_CHARS_MAX} characters on one stream expected")


def bound(table: dict[int, T], handles: Sequence[int], label: str) -> list[T]:
    """The names behind a column of handles.

    Raises:
        MalformedBatch: one is not bound.
    """
    try:
        return [table[handle] for handle in handles]
    except KeyError as error:
        raise MalformedBatch(f"{label} handle {error.args[0]} is not bound on this stream") from None


def column(values: Sequence[T], count: int, default: T, label: str) -> Iterable[T]:
    """A column of the given length; one that was left out holds defaults.

    Raises:
        MalformedBatch: it has another length.
    """
    if len(values) == count:
        return values
    if not values:
        return itertools.repeat(default, count)
    raise MalformedBatch(f"column {label} of {count} items expected, got {len(values)}")


def fitting(sizes: Iterable[int]) -> int:
    """How many of the first items one batch takes; one at least, if there is any."""
    count = size = 0
    for item in sizes:
        size += item
        if count and (size > BATCH_SIZE_BYTES_MAX or count >= BATCH_ITEMS_MAX):
            break
        count += 1
    return count


def cuts(payloads: Sequence[bytes]) -> Iterator[slice]:
    """Slices that keep each batch of payloads under the bounds. Complexity: O(items)."""
    return cuts_by_size([len(payload) for payload in payloads])


def cuts_by_size(sizes: Sequence[int]) -> Iterator[slice]:
    """The same for items of these sizes in bytes; one slice even for none, as a batch holds more than its items."""
    if len(sizes) <= BATCH_ITEMS_MAX and sum(sizes) <= BATCH_SIZE_BYTES_MAX:
        yield slice(0, len(sizes))
        return
    start = 0
    while start < len(sizes):
        end = start + fitting(sizes[start : start + BATCH_ITEMS_MAX])
        yield slice(start, end)
        start = end

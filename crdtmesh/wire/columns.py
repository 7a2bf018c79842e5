"""Columnar batches with interned names: how both ends of a stream write and read a batch.

Each end replaces names by numbers (handles) of its own, and sends a binding when it first uses one. This module limits
the handles, splits batches, and detects malformed batches. Writers pass None for a column that is usually empty,
because protobuf takes as long for an empty list as for a list with one item.
"""

from __future__ import annotations

import itertools
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import lru_cache
from typing import Final, Generic, TypeVar

from crdtmesh.wire.gen.crdtmesh.v1 import actors_pb2
from crdtmesh.wire.gen.spawn.actors import actor_pb2

T = TypeVar("T")
# With a bound of fixed length, compiled code would copy a named tuple into a plain one.
Address = TypeVar("Address", bound="tuple[str, ...]")

# Handles are the numbers that replace names on a stream. More would lengthen the varints, which costs more than sending
# names again. 65,535 addresses of 300 bytes take 20 MB per stream.
HANDLES_MAX: Final = 65_535
NAMES_SIZE_CHARS_MAX: Final = 32 * 1024 * 1024

# gRPC clients in other languages refuse messages above 4 MiB by default. Batches are split well below that, and only a
# single item may exceed this limit.
BATCH_SIZE_BYTES_MAX: Final = 1024 * 1024
BATCH_ITEMS_MAX: Final = 4096

# A client uses at most this many handles for the heads of requests. A node keeps only 32,768 of them parsed, so more
# would cost memory at both ends and save little.
HEADS_MAX: Final = 32_768 + BATCH_ITEMS_MAX

# Limits of the cache of `shared`, which then takes at most 1 MB.
_SHARED_MAX: Final = 1_024
_SHARED_CHARS_MAX: Final = 200


class MalformedBatch(Exception):
    """The other end violated the stream's protocol. No part of the batch was used."""


class Numbers(Generic[T]):
    """Assigns this end's numbers to names, and collects the new bindings for the batch that first uses them.

    Use it for one batch at a time: number the names of at most `BATCH_ITEMS_MAX` items, then call `take_new`.

    Args:
        nothing: the name that implicitly has number 0.
        most: the greatest number to use.

    Attributes:
        new: the bindings that were not taken yet. Most batches have none.
    """

    __slots__ = ("_given", "_most", "_nothing", "new")

    def __init__(self, nothing: T | None = None, most: int = HANDLES_MAX) -> None:
        self._most = most
        self._nothing = nothing
        self._given: dict[T, int] = {}
        self.new: list[tuple[int, T]] = []

    def of(self, name: T) -> int:
        """Returns the number of a name, and assigns one if it is new."""
        number = self._given.get(name)
        if number is None:
            if name == self._nothing:
                return 0
            number = self._given[name] = len(self._given) + 1
            self.new.append((number, name))
        return number

    def of_all(self, names: Iterable[T]) -> list[int]:
        """Returns the numbers for a column of names."""
        given = self._given
        return [given.get(name) or self.of(name) for name in names]

    def __contains__(self, name: T) -> bool:
        return name in self._given

    def take_new(self) -> list[tuple[int, T]]:
        """Returns the new bindings of this batch. Numbering restarts if the next batch could exceed the limit."""
        new = self.new
        if new:
            self.new = []
            if len(self._given) > self._most - BATCH_ITEMS_MAX:
                self._given.clear()
        return new


class NameBinder:
    """This end's numbers for actors, actions and type URLs on a stream of calls or turns."""

    __slots__ = ("actions", "actors", "type_urls")

    def __init__(self) -> None:
        self.actors: Numbers[tuple[str, str, str]] = Numbers()
        self.actions: Numbers[str] = Numbers()
        self.type_urls: Numbers[str] = Numbers("")

    def take_new(self) -> list[actors_pb2.Binding]:
        """Returns the new bindings of this batch."""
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
    """The names that the other end has bound on this stream. Handle 0 is the empty type URL.

    Args:
        address: creates an actor's address from its system, name and parent.
    """

    __slots__ = ("_address", "_size_chars", "actions", "actors", "type_urls")

    def __init__(self, address: Callable[[str, str, str], Address]) -> None:
        self._address = address
        self._size_chars = 0
        self.actors: dict[int, Address] = {}
        self.actions: dict[int, str] = {}
        self.type_urls: dict[int, str] = {0: ""}

    def bind(self, bindings: Iterable[actors_pb2.Binding]) -> None:
        """Records the names that the other end has newly assigned to numbers.

        Raises:
            MalformedBatch: a handle is out of range or names nothing, or there are too many names.
        """
        for binding in bindings:
            handle = binding.handle
            check_handle(handle)
            target = binding.WhichOneof("target")
            if target == "actor":
                named = binding.actor
                actor = self._address(shared(named.system), named.name, shared(named.parent))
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


def shared(name: str) -> str:
    """Returns one string object for equal names that many handles repeat, such as a system's.

    It keeps only a bounded number of the names that a client sends.
    """
    return _first_equal(name) if len(name) <= _SHARED_CHARS_MAX else name


_first_equal: Final[Callable[[str], str]] = lru_cache(_SHARED_MAX)(str)


def check_handle(handle: int) -> None:
    """Checks that a handle (the number that replaces a name on a stream) is in range.

    Raises:
        MalformedBatch: the handle is out of range.
    """
    if not 0 < handle <= HANDLES_MAX:
        raise MalformedBatch(f"handle 1 to {HANDLES_MAX} expected, got {handle}")


def check_names(size_chars: int) -> None:
    """Checks the total size of the names that are bound on a stream.

    Raises:
        MalformedBatch: the names exceed `NAMES_SIZE_CHARS_MAX`.
    """
    if size_chars > NAMES_SIZE_CHARS_MAX:
        raise MalformedBatch(f"names of at most {NAMES_SIZE_CHARS_MAX} characters on one stream expected")


def bound(table: dict[int, T], handles: Sequence[int], label: str) -> list[T]:
    """Returns the names for a column of handles.

    Raises:
        MalformedBatch: a handle is not bound.
    """
    try:
        return [table[handle] for handle in handles]
    except KeyError as error:
        raise MalformedBatch(f"{label} handle {error.args[0]} is not bound on this stream") from None


def column(values: Sequence[T], count: int, default: T, label: str) -> Iterable[T]:
    """Returns a column with `count` items. An omitted column is filled with the default.

    Raises:
        MalformedBatch: the column has a different length.
    """
    if len(values) == count:
        return values
    if not values:
        return itertools.repeat(default, count)
    raise MalformedBatch(f"column {label} of {count} items expected, got {len(values)}")


def fitting(sizes: Iterable[int]) -> int:
    """Returns how many of the first items fit into one batch; at least one, if there are any."""
    count = size = 0
    for item in sizes:
        size += item
        if count and (size > BATCH_SIZE_BYTES_MAX or count >= BATCH_ITEMS_MAX):
            break
        count += 1
    return count


def cuts(payloads: Sequence[bytes]) -> Iterator[slice]:
    """Yields slices that split payloads into batches within the limits. Complexity: O(items)."""
    return cuts_by_size([len(payload) for payload in payloads])


def cuts_by_size(sizes: Sequence[int]) -> Iterator[slice]:
    """Yields slices that split items of these sizes into batches. Without items, it yields one empty slice.

    That slice lets the caller send a batch that has only other content, such as failures.
    """
    if len(sizes) <= BATCH_ITEMS_MAX and sum(sizes) <= BATCH_SIZE_BYTES_MAX:
        yield slice(0, len(sizes))
        return
    start = 0
    while start < len(sizes):
        end = start + fitting(sizes[start : start + BATCH_ITEMS_MAX])
        yield slice(start, end)
        start = end

# ruff: noqa: ASYNC109 - timeouts here are sent to the node as deadlines
"""Replicated state by key, without an actor: `client.state`."""

import functools
from collections.abc import AsyncIterator, Callable, Coroutine, Iterable, Sequence
from dataclasses import dataclass
from typing import Any, Final, TypeVar, Unpack, cast

from crdtmesh.common.durations import Duration
from crdtmesh.common.entry_keys import entry_key, split_entry_key
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.core.values import PlainValue
from crdtmesh.crdts.errors import InvalidOperation
from crdtmesh.sdk.entries.levels import level_of
from crdtmesh.sdk.entries.read_values import readable
from crdtmesh.sdk.entries.sessions import Session, in_session
from crdtmesh.sdk.entries.swaps import SwapOptions, Swapped, swap, ttl_ms
from crdtmesh.sdk.errors import as_sdk_error
from crdtmesh.sdk.modes import Awaited, OfBoth, method
from crdtmesh.sdk.transport.messages import message_of
from crdtmesh.sdk.transport.multiplex import Parts
from crdtmesh.sdk.transport.unary import Unary
from crdtmesh.wire import values
from crdtmesh.wire.gen.crdtmesh.v1 import state_pb2, values_pb2
from crdtmesh.wire.payloads import field

__all__ = ["EntryUpdate", "Session", "StateClient", "StateEntry", "StateMethods"]

Mode = TypeVar("Mode")
T = TypeVar("T")

_LINEARIZABLE_TYPE: Final = "LWWRegister"

# The types allowed for an operation's arguments. `tuple` is listed although it is iterable, because `isinstance` is
# several times faster for it than for the abstract class.
_ARGUMENTS: Final = (tuple, Iterable)

HEADS_REMEMBERED_MAX: Final = 4_096
"""Size of the cache of serialized request prefixes (an entry's key and the options), at about 300 bytes each.

The cache pays off because clients often use the same entries again.
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class StateEntry:
    """One replicated state, as the queried node holds it.

    Attributes:
        system: the actor system it belongs to.
        key: the full key. For an actor's state, see also `name` and `parent`.
        type_name: "ORSet", "PNCounter", ...; the same key may exist with two types.
        value: the value that the state reads as; a single-writer state as a dict (`JsonState`, which has its tags) or a
            message.
        expires_at: when it expires, in seconds since 1970; None for never. Only `get` sets it.
    """

    system: str
    key: str
    type_name: str
    value: PlainValue
    expires_at: float | None = None

    @property
    def name(self) -> str:
        """The key without the template prefix that an instance's key has. Pass it to other calls with `parent`."""
        return split_entry_key(self.key)[0]

    @property
    def parent(self) -> str:
        """The name of the template, if this entry is the state of one of its instances; otherwise empty."""
        return split_entry_key(self.key)[1]


@dataclass(frozen=True, slots=True)
class EntryUpdate:
    """The operations for one of several entries that change together.

    Attributes:
        key: the entry's key.
        type_name: "ORSet", "PNCounter", ...
        operations: one, or several in order.
        parent: the actor template, if the entry is the state of one of its instances.
    """

    key: str
    type_name: str
    operations: Operation | Sequence[Operation]
    parent: str = ""


class StateMethods(OfBoth[Mode]):
    """Reads and changes replicated state on the node that the client is connected to."""

    __slots__ = ("_unary",)

    _unary: Unary

    @method
    async def get(
        self,
        system: str,
        key: str,
        type_name: str = "",
        *,
        parent: str = "",
        read: str | None = None,
        session: Session | None = None,
        timeout: Duration | None = None,
    ) -> StateEntry | None:
        """Returns one entry, or None if it does not exist.

        Args:
            system: the actor system.
            key: the entry's key.
            type_name: may be omitted if the key has only one type and the level is `local`.
            parent: the actor template, if the entry is the state of one of its instances.
            read: the consistency level: "local", "to(n)", "majority", "majority(min_cap=n,extra=n)" or "all". The
                replicas that are read are also repaired. None reads the local replica.
            session: the result includes all changes that this session has seen or made.
            timeout: in seconds; the client's default if None.

        Raises:
            CallError: one of its subclasses.
            ValueError: `read` is not a consistency level.
        """
        return await EntryRequests(self, (system, key, type_name), parent, session, timeout).get(read)

    @method
    async def page(
        self,
        system: str,
        prefix: str = "",
        *,
        parent: str = "",
        size: int = 100,
        token: str = "",
        read: str | None = None,
        timeout: Duration | None = None,
    ) -> tuple[list[StateEntry], str]:
        """Returns one page of `list` and the token of the next page, which is empty after the last page.

        Raises:
            CallError: one of its subclasses.
            ValueError: `read` is not a consistency level.
        """
        return await list_page(self, system, entry_key(prefix, parent), size, token, read=read, timeout=timeout)

    @method
    async def update(  # noqa: PLR0913 - options by name
        self,
        system: str,
        key: str,
        type_name: str,
        operations: Operation | Sequence[Operation],
        *,
        parent: str = "",
        write: str | None = None,
        session: Session | None = None,
        operation_id: str = "",
        ttl: Duration | None = None,
        timeout: Duration | None = None,
        without_value: bool = False,
    ) -> tuple[bool, PlainValue]:
        """Changes one entry; all operations take effect, or none.

        Args:
            system: the actor system.
            key: the entry's key.
            type_name: "ORSet", "PNCounter", ...
            operations: such as `Operation("add", ("milk",))`; several become one event.
            parent: the actor template, if the entry is the state of one of its instances.
            write: the consistency level: "local", "to(n)", "majority", "majority(min_cap=n,extra=n)" or "all". The
                default is the level that the entry's actor declares, or else "local". Name the level if this node has
                no host of the actor, or if a single-writer actor declares less than a majority or nothing.
            session: later reads in this session see this update, on any node.
            operation_id: an idempotency key of at most 128 characters. If the outcome is unknown, retry with the same
                id at the same node, within 10 minutes.
            ttl: the time to live in seconds, which never shortens a later expiry. Without operations, only the expiry
                changes. 0 removes the expiry. None uses the node's setting for the key, or else leaves the expiry
                unchanged.
            timeout: in seconds; the client's default if None.
            without_value: do not return the new value, which is most of the cost for a large entry.

        Returns:
            Whether anything changed, and the state's value afterwards; the value is None with `without_value`.

        Raises:
            CallError: one of its subclasses; `outcome` says whether the operations may have taken effect.
            InvalidValue: an argument is not a value that the mesh can store; nothing was sent.
            ValueError: `write` is not a consistency level; nothing was sent.
        """
        requests = EntryRequests(self, (system, key, type_name), parent, session, timeout)
        request = requests.prepare_update(operations, operation_id, write, ttl, without_value=without_value)
        response = await requests.update(request)
        return response.changed, None if without_value else values.plain_from_value(response.value)[1]

    @method
    async def compare_and_set(
        self,
        system: str,
        key: str,
        expected: PlainValue,
        value: PlainValue,
        *,
        parent: str = "",
        **options: Unpack[SwapOptions],
    ) -> Swapped[Any]:
        """Writes a linearizable register if its current value is the expected value.

            taken = await client.state.compare_and_set("shops", "seat-7", None, "anna")
            print("yours" if taken.applied else f"{taken.value} has it")

        All writes of the register have one order, even during a partition. Each write needs a majority.

        Args:
            system: the actor system.
            key: the entry's key. It holds an `LWWRegister`, and from now on `update` needs a majority too.
            expected: None means that the entry does not exist, was deleted or has expired.
            value: None removes the current value.
            parent: the actor template, if the entry is the state of one of its instances.
            options: see `SwapOptions`: `operation_id`, `ttl`, `session`, `timeout`.

        Raises:
            CallError: one of its subclasses; `outcome` says whether the write may have taken effect.
            InvalidValue: a value is not a value that the mesh can store; nothing was sent.
        """
        name = _key(system, entry_key(key, parent), _LINEARIZABLE_TYPE)
        return await swap(self._unary, name, value, expected=expected, **options)

    @method
    async def swap(
        self, system: str, key: str, value: PlainValue, *, parent: str = "", **options: Unpack[SwapOptions]
    ) -> Swapped[Any]:
        """Like `compare_and_set`, but replaces any current value and returns it as `previous`."""
        return await swap(self._unary, _key(system, entry_key(key, parent), _LINEARIZABLE_TYPE), value, **options)

    @method
    async def delete(
        self,
        system: str,
        key: str,
        type_name: str = "",
        *,
        parent: str = "",
        write: str | None = None,
        session: Session | None = None,
        timeout: Duration | None = None,
    ) -> bool:
        """Removes one entry. Changes from other nodes that the connected node has not seen yet survive.

        Args:
            system: the actor system.
            key: the entry's key, which can be reused immediately.
            type_name: may be left out when only one type exists under the key.
            parent: the actor template, if the entry is the state of one of its instances.
            write: as in `update`.
            session: later reads in this session see the deletion, on any node.
            timeout: in seconds; the client's default if None.

        Returns:
            Whether the entry existed.

        Raises:
            CallError: one of its subclasses; `outcome` says whether the entry may have been removed.
            ValueError: `write` is not a consistency level; nothing was sent.
        """
        return await EntryRequests(self, (system, key, type_name), parent, session, timeout).delete(write)

    @method
    async def update_together(
        self,
        system: str,
        updates: Sequence[EntryUpdate],
        *,
        write: str | None = None,
        session: Session | None = None,
        operation_id: str = "",
        ttl: Duration | None = None,
        timeout: Duration | None = None,
    ) -> tuple[bool, tuple[PlainValue, ...]]:
        """Changes several entries atomically: every node shows all of the changes or none.

        The keys must be in one shard. The part of a key in braces selects the shard, so `{order-7}/lines` and
        `{order-7}/total` can be changed together.

        Args:
            system: the system of all entries.
            updates: at most 64 entries, each once.
            write: as in `update`.
            session: as in `update`.
            operation_id: as in `update`. It is stored with the first key, so keep that key first in a retry.
            ttl: applies to each entry, as in `update`.
            timeout: in seconds; the client's default if None.

        Returns:
            Whether anything changed, and the value of each entry afterwards.

        Raises:
            CallError: one of its subclasses; `InvalidOperation` for keys of several shards.
            InvalidValue: an argument is not a value that the mesh can store; nothing was sent.
            ValueError: there are no updates, or `write` is not a consistency level; nothing was sent.
        """
        if not updates:
            raise ValueError("expected at least one entry to update")
        for update in updates:
            if not isinstance(update, EntryUpdate):
                raise TypeError(
                    f"updates: expected such as EntryUpdate(key, type_name, operations), got {update!r:.64}"
                )
        level, options = level_of(write)
        first, *others = (
            state_pb2.EntryUpdate(
                key=_key(system, entry_key(update.key, update.parent), update.type_name),
                mutations=_encoded(values.update_mutations, update.type_name, update.operations),
            )
            for update in updates
        )
        request = message_of(
            state_pb2.UpdateStateRequest,
            key=first.key,
            mutations=first.mutations,
            level=level,
            level_options=options,
            others=others,
            operation_id=operation_id,
            ttl_ms=ttl_ms(ttl),
            without_token=session is None,
        )
        response = await in_session(self._unary, "State.Update", request, timeout, session=session, system=system)
        found = [response.value, *response.other_values]
        return response.changed, tuple(values.plain_from_value(value)[1] for value in found)


class StateClient(StateMethods[Awaited]):
    """The state client of the asyncio client.

    Args:
        unary: makes the gRPC calls.
    """

    __slots__ = ()

    def __init__(self, unary: Unary) -> None:
        self._unary = unary
        self._run = None

    async def list(
        self,
        system: str,
        prefix: str = "",
        *,
        parent: str = "",
        page_size: int = 100,
        read: str | None = None,
        timeout: Duration | None = None,
    ) -> AsyncIterator[StateEntry]:
        """All entries whose key starts with the prefix, in order of their keys.

        The entries are fetched page by page, so the result is not a snapshot.

        Args:
            system: the actor system.
            prefix: the prefix of the keys; empty for all.
            parent: list only the states of this template's instances; the prefix then applies to their names.
            page_size: entries per page; at most 1,000.
            read: the consistency level of each page, as in `get`.
            timeout: of each page, in seconds; the client's default if None.

        Raises:
            CallError: one of its subclasses.
            ValueError: `read` is not a consistency level.
        """
        token = ""
        while True:
            entries, token = await self.page(
                system, prefix, parent=parent, size=page_size, token=token, read=read, timeout=timeout
            )
            for entry in entries:
                yield entry
            if not token:
                return


async def list_page(
    state: StateMethods[Any],
    system: str,
    prefix: str,
    size: int,
    token: str,
    *,
    read: str | None,
    timeout: Duration | None,
) -> tuple[list[StateEntry], str]:
    """Like `StateMethods.page`, with a stored prefix."""
    level, options = level_of(read)
    request = message_of(
        state_pb2.ListStateRequest,
        system=system,
        prefix=prefix,
        page_size=size,
        page_token=token,
        level=level,
        level_options=options,
    )
    response = await state._unary("State.List", request, timeout)
    return [_entry(entry.key, entry.value) for entry in response.entries], response.next_page_token


class EntryRequests:
    """Makes the requests for one entry. The arguments are those of `StateMethods.get`, `update` and `delete`.

    Each method serializes the entry's name and the options when it is first called, and then reuses these bytes. Its
    later calls must therefore pass the same level, `ttl` and `without_value`.
    """

    __slots__ = ("_delete_head", "_get_head", "_names", "_parent", "_session", "_timeout", "_unary", "_update_head")

    def __init__(
        self,
        state: StateMethods[Any],
        names: tuple[str, str, str],
        parent: str = "",
        session: Session | None = None,
        timeout: Duration | None = None,
    ) -> None:
        self._unary = state._unary
        self._names = names
        self._parent = parent
        self._session = session
        self._timeout = timeout
        self._get_head = self._update_head = self._delete_head = b""

    async def get(self, level: str | None, parts: Sequence[PlainValue] = ()) -> StateEntry | None:
        """Returns the entry, or None if it does not exist. With `parts`, it may lack all other elements or keys."""
        kind, session = state_pb2.GetStateRequest, self._session
        system, _, _ = self._names
        self._get_head = self._get_head or self._head(kind, level)
        after = session.tokens(system) if session is not None else []
        try:
            wanted = [values.data_from_plain(part) for part in parts]
        except InvalidOperation as error:
            raise as_sdk_error(error) from None
        rest = kind(after=after, parts=wanted).SerializeToString() if after or wanted else b""
        response = await self._unary("State.Get", Parts(kind, self._get_head, rest), self._timeout)
        if session is not None:
            session.saw(system, response.token, before=after, has_awaited=True)
        if not response.found:
            return None
        expires_at = response.expires_at_ms / 1000 if response.HasField("expires_at_ms") else None
        return _entry(response.key, response.value, expires_at=expires_at)

    def prepare_update(
        self,
        operations: Operation | Sequence[Operation],
        operation_id: str,
        level: str | None,
        ttl: Duration | None,
        *,
        without_value: bool,
    ) -> Parts:
        """Returns a serialized request for `update`. It may be sent repeatedly."""
        kind = state_pb2.UpdateStateRequest
        self._update_head = self._update_head or self._head(kind, level, ttl, without_value)
        _, _, type_name = self._names
        rest = field(2, _encoded(values.update_bytes, type_name, operations))
        if operation_id:
            rest += message_of(kind, operation_id=operation_id).SerializeToString()
        return Parts(kind, self._update_head, rest)

    def update(self, request: Parts) -> Coroutine[Any, Any, state_pb2.UpdateStateResponse]:
        """Changes the entry."""
        system, _, _ = self._names
        return in_session(self._unary, "State.Update", request, self._timeout, session=self._session, system=system)

    async def delete(self, level: str | None) -> bool:
        """Removes the entry. Returns whether it existed."""
        kind = state_pb2.DeleteStateRequest
        self._delete_head = self._delete_head or self._head(kind, level)
        system, _, _ = self._names
        request = Parts(kind, self._delete_head)
        response = await in_session(
            self._unary, "State.Delete", request, self._timeout, session=self._session, system=system
        )
        return bool(response.found)

    def _head(self, kind: Any, level: str | None, *options: Any) -> bytes:
        system, key, type_name = self._names
        return _remembered(_head, kind, system, key, self._parent, type_name, level, self._session is None, *options)


def _key(system: str, key: str, type_name: str) -> Any:
    return message_of(state_pb2.StateKey, system=system, key=key, type=type_name)


def _remembered(make: Any, *what: Any) -> bytes:
    """Calls the `lru_cache` function `make`, and bypasses its cache if an argument is unhashable."""
    try:
        return cast("bytes", make(*what))
    except TypeError:
        return cast("bytes", make.__wrapped__(*what))  # an argument has the wrong type; let `make` name it


@functools.lru_cache(HEADS_REMEMBERED_MAX)
def _head(  # noqa: PLR0913, PLR0917 - the fields that the methods have in common
    kind: Any,
    system: str,
    key: str,
    parent: str,
    type_name: str,
    level: str | None,
    without_token: bool,
    ttl: Duration | None = None,
    without_value: bool | None = None,
) -> bytes:
    """Serializes the request fields that name an entry and the options, so that later requests can reuse them."""
    number, options = level_of(level)
    more = {} if without_value is None else {"ttl_ms": ttl_ms(ttl), "without_value": without_value}
    name = _key(system, entry_key(key, parent), type_name)
    message = message_of(kind, key=name, level=number, level_options=options, without_token=without_token, **more)
    return cast("bytes", message.SerializeToString())


def _encoded(
    encode: Callable[[str, Sequence[Operation]], T], type_name: str, operations: Operation | Sequence[Operation]
) -> T:
    # `list` keeps the check below from exhausting a generator.
    operations = [operations] if isinstance(operations, Operation) else list(operations)
    for operation in operations:
        if not isinstance(operation, Operation) or not isinstance(operation.arguments, _ARGUMENTS):
            raise TypeError(f'operations: expected such as Operation("add", ("milk",)), got {operation!r:.64}')
    try:
        return encode(type_name, operations)
    except InvalidOperation as error:
        raise as_sdk_error(error) from None


def _entry(key: state_pb2.StateKey, value: values_pb2.Value, *, expires_at: float | None = None) -> StateEntry:
    type_name, plain = values.plain_from_value(value)
    return StateEntry(system=key.system, key=key.key, type_name=type_name, value=readable(plain), expires_at=expires_at)

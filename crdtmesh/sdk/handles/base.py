"""The base of the handles of replicated states."""

from typing import Any, Final, Generic, TypedDict, TypeVar, cast

from crdtmesh.common.durations import Duration
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.core.values import PlainValue
from crdtmesh.sdk.errors import invalid_operation
from crdtmesh.sdk.handles.objects import ObjectConverter
from crdtmesh.sdk.live.registry import live_type
from crdtmesh.sdk.modes import OfBoth, Runner, method
from crdtmesh.sdk.names import nearest
from crdtmesh.sdk.state import EntryRequests
from crdtmesh.wire import values
lazy from crdtmesh.sdk.state import Session, StateClient
lazy from crdtmesh.sdk.transport.multiplex import Parts

Mode = TypeVar("Mode")
Value = TypeVar("Value")

_IMMUTABLE: Final = frozenset({str, int, bool, bytes})
_REUSED_BYTES_MAX: Final = 256  # so that an idle handle does not keep a large value in memory


class HandleOptions(TypedDict, total=False):
    """The options of a handle.

    Attributes:
        parent: the actor template, if the entry is the state of one of its instances.
        read: the consistency level of `get`, as in `client.state.get`.
        write: the consistency level of changes, as in `client.state.update`.
        session: reads include all changes that this session has seen or made.
        timeout: of each call, in seconds; the client's default if None.
        ttl: the time to live in seconds after each change, as in `client.state.update`.
        without_value: changes return None instead of the new value, so that their cost does not depend on its size.
    """

    parent: str
    read: str | None
    write: str | None
    session: Session | None
    timeout: Duration | None
    ttl: Duration | None
    without_value: bool


class Handle(OfBoth[Mode], Generic[Mode, Value]):
    """One entry of replicated state. Methods that change it return its new value, unless `without_value` is set.

    Values have the same format as `ctx.state.value` in a handler. An `operation_id` makes a change safe to retry, as in
    `client.state.update`.
    """

    def __init__(
        self, state: StateClient, run: Runner | None, names: tuple[str, str, str], options: HandleOptions, of: Any = Any
    ) -> None:
        """Creates a handle; nothing is sent.

        Args:
            state: the client that makes the calls.
            run: runs a coroutine to its end for the blocking client; None for the asyncio client.
            names: system, key and data type.
            options: apply to all calls of the handle.
            of: the class of the elements or values.

        Raises:
            DefinitionError: there is no such type.
            TypeError: there is no such option.
        """
        for option in options:
            if option not in HandleOptions.__optional_keys__:
                raise TypeError(f"no option {option!r:.64}; {nearest(option, HandleOptions.__optional_keys__)}")
        self._state = state
        self._run = run
        self._names = names
        self._records = ObjectConverter(of, names)
        self._kind = live_type(names[2])
        self._read_level, self._write_level = options.pop("read", None), options.pop("write", None)
        self._ttl, self._is_silent = options.pop("ttl", None), options.pop("without_value", False)
        self._shared: Any = options
        self._requests = EntryRequests(
            state, names, options.get("parent", ""), options.get("session"), options.get("timeout")
        )
        # The latest small update, which is often repeated, and its serialized request. They are one attribute, because
        # the threads of a blocking client may share a handle.
        self._last: tuple[tuple[Any, ...], Parts | None] = (), None

    @method
    async def get(self) -> Value:
        """Returns the value, or the type's empty value if the entry does not exist."""
        entry = await self._requests.get(self._read_level)
        value = self._value(None if entry is None else entry.value)
        return cast("Value", self._records.read(value))

    @method
    async def delete(self) -> bool:
        """Deletes the entry, except for concurrent changes. Returns whether it existed."""
        return await self._requests.delete(self._write_level)

    async def _lookup(self, key: str) -> Any:
        """Returns the value of a map or a document without its other keys."""
        if not isinstance(key, str):
            raise invalid_operation(f"expected text as a key, got {key!r:.64}")
        entry = await self._requests.get(self._read_level, (key,))
        return self._value(None if entry is None else entry.value or None)

    async def _do(self, name: str, *arguments: Any, operation_id: str) -> Value:
        # The types are part of the comparison, because True, 1 and 1.0 are equal.
        call = (name, operation_id, *map(type, arguments), *arguments)
        last_call, request = self._last
        if request is None or call != last_call:
            operation = Operation(name, self._records.arguments(name, arguments))
            request = self._requests.prepare_update(
                operation, operation_id, self._write_level, self._ttl, without_value=self._is_silent
            )
            if len(request.rest) <= _REUSED_BYTES_MAX and _IMMUTABLE.issuperset(map(type, arguments)):
                self._last = call, request
        response = await self._requests.update(request)
        if self._is_silent:
            return cast("Value", None)
        _, value = values.plain_from_value(response.value)
        return cast("Value", self._records.read(self._value(value), is_applied=True))

    def _value(self, value: PlainValue) -> Value:
        live = self._kind()
        live.load_value(value)
        return cast("Value", live.value)

    def __repr__(self) -> str:
        system, key, type_name = self._names
        return f"<{type_name} {system}/{key}>"

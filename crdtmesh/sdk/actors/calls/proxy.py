"""An actor as an object, whose methods are its actions."""

from collections.abc import Awaitable, Callable
from typing import Any, Protocol

from crdtmesh.common.durations import Duration
from crdtmesh.sdk.transport.refs import ActorRef
from crdtmesh.wire import payloads


class Invoker(Protocol):
    """The part of a client that a proxy needs."""

    def invoke(
        self,
        system: str,
        actor: str,
        action: str,
        argument: Any = None,
        *,
        parent: str = "",
        timeout: Duration | None = None,
    ) -> Awaitable[Any]:
        """Calls an action."""
        ...


class OneOperation:
    """Makes a call with an operation id, and its retries. Another action would be skipped as a duplicate."""

    def __init__(self, invoke: Callable[..., Any], operation_id: str) -> None:
        self._invoke = invoke
        self._operation_id = operation_id
        self._action = ""

    def invoke(self, system: str, actor: str, action: str, argument: Any = None, **options: Any) -> Any:
        """Calls an action, or raises `ValueError` if the id was used for another action."""
        if self._action not in ("", action):
            used = f"operation id {self._operation_id!r:.64} belongs to the call of {self._action}"
            raise ValueError(f"{used}; call client.actor again for {action}")
        self._action = action
        return self._invoke(system, actor, action, argument, operation_id=self._operation_id, **options)


class ActorProxy:
    """An actor whose actions are methods; see `Client.actor`."""

    __slots__ = ("_client", "_ref", "_timeout")

    def __init__(self, client: Invoker, ref: ActorRef, timeout: Duration | None) -> None:
        self._client = client
        self._ref = ref
        self._timeout = timeout

    def __getattr__(self, action: str) -> Callable[..., Awaitable[Any]]:
        if action.startswith("__"):
            raise AttributeError(action)

        def call(*values: Any, **arguments: Any) -> Awaitable[Any]:
            if len(values) > 1 or (values and arguments):
                raise TypeError(f"{action}: expected one positional argument or keyword arguments, got both or several")
            argument: Any = arguments or None
            if values:
                argument = payloads.NULL if values[0] is None else values[0]
            system, name, parent = self._ref
            return self._client.invoke(system, name, action, argument, parent=parent, timeout=self._timeout)

        call.__name__ = action
        return call

    def __repr__(self) -> str:
        return f"<ActorProxy {self._ref}>"

"""`ctx.actor`: the running actor's name, which is also callable to reach other actors.

It is a subclass of `str`, so that programs that use `ctx.actor` as a string keep working.
"""

from collections.abc import AsyncGenerator
from typing import Any, Protocol, Self, TypeVar, overload

from crdtmesh.common.durations import Duration
lazy from crdtmesh.sdk.actors.calls.proxy import ActorProxy

A = TypeVar("A")


class Others(Protocol):
    """The interface through which a turn calls other actors."""

    def actor(
        self,
        system: Any,
        name: str,
        *,
        parent: str,
        timeout: Duration | None,
        operation_id: str = "",
        existing: bool = False,
    ) -> Any:
        """Returns a proxy for another actor."""
        ...

    def history(self) -> AsyncGenerator[Any]:
        """Yields the running actor's own event history, page by page."""
        ...


class OwnName(str):
    """The name of the actor.

    Calling it returns a proxy for another actor: `left = await ctx.actor(Stock, "milk").take(2)`.
    """

    __slots__ = ("_action", "_calls")

    _action: str
    _calls: Others | None

    @classmethod
    def of(cls, name: str, action: str, calls: Others | None) -> Self:
        """Creates the value of `ctx.actor` for one turn.

        Args:
            name: the actor's name.
            action: the running action, for error messages.
            calls: makes calls to other actors; None if the action cannot await them.
        """
        made = cls(name)
        made._action, made._calls = action, calls
        return made

    def __reduce__(self) -> tuple[type[str], tuple[str]]:
        """Makes copies and pickles plain strings, because the turn's connection cannot be copied."""
        return str, (str(self),)

    @overload
    def __call__(
        self,
        system: str,
        name: str,
        *,
        parent: str = "",
        timeout: Duration | None = None,
        operation_id: str = "",
        existing: bool = False,
    ) -> ActorProxy: ...
    @overload
    def __call__(
        self,
        system: type[A],
        name: str,
        *,
        parent: str = "",
        timeout: Duration | None = None,
        operation_id: str = "",
        existing: bool = False,
    ) -> A: ...
    def __call__(
        self,
        system: Any,
        name: str,
        *,
        parent: str = "",
        timeout: Duration | None = None,
        operation_id: str = "",
        existing: bool = False,
    ) -> Any:
        """Returns a proxy whose methods call another actor's actions, like `client.actor`.

        The other actor's changes remain if this turn fails later. A call inherits this turn's deadline, and an uncaught
        `Refused` propagates to this turn's caller. If this turn is retried with the same operation id, its reads run
        again, and its writes are applied once. A repeated write returns its first result, or raises `UnreadableAnswer`
        if that exceeded 8 KiB. In a job or another task of a stateless actor, a write with another argument is a
        different call.

        Args:
            system: name of the actor system, or the class that declares the actor.
            name: the actor's name.
            parent: the actor's template; the instance is spawned if necessary. Not needed with a class.
            timeout: the timeout of each call in seconds, which cannot extend this turn's deadline.
            operation_id: names the calls. After the outcome `unknown`, calls with the same name and argument are
                retries, until one succeeds. Among the attempts of this turn, the name identifies a call in place of its
                argument, which may then contain a timestamp or a random id.
            existing: if the instance does not exist, raise `Refused` with the reason "unknown_instance".

        Raises:
            DefinitionError: the class declares no such actor, or several.
            RuntimeError: this action is not `async`, so it can't wait.
        """
        if self._calls is None:
            words = f"action {self._action}: only an async action that a host runs can wait for another actor"
            raise RuntimeError(f"{words}; declare it by `async def`, or use ctx.effect")
        return self._calls.actor(
            system, name, parent=parent, timeout=timeout, operation_id=operation_id, existing=existing
        )

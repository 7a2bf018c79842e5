"""`ctx.actor`: the name of the actor that runs, by which it also calls others.

`ctx.actor` was a text before `ctx.actor(Stock, "milk")` came, and is one for everybody who only reads it.
"""

from __future__ import annotations

from collections.abc import AsyncGenerator
from typing import TYPE_CHECKING, Any, Protocol, Self, TypeVar, overload

if TYPE_CHECKING:
    from crdtmesh.sdk.actors.proxy import ActorProxy

A = TypeVar("A")


class Others(Protocol):
    """By which a turn calls other actors."""

    def actor(self, system: Any, name: str, *, parent: str, timeout: float | None) -> Any:
        """One of them, whose actions are methods."""
        ...

    def history(self) -> AsyncGenerator[Any, None]:
        """The pages of this actor's own history."""
        ...


class OwnName(str):
    """The name of the actor.

    Called, it gives another actor, whose answers this turn waits for: `left = await ctx.actor(Stock, "milk").take(2)`.
    """

    __slots__ = ("_action", "_calls")

    _action: str
    _calls: Others | None

    @classmethod
    def of(cls, name: str, action: str, calls: Others | None) -> Self:
        """Makes one.

        Args:
            name: of the actor.
            action: that runs.
            calls: the means to call other actors; None where the action can't wait for them.
        """
        made = cls(name)
        made._action, made._calls = action, calls
        return made

    @overload
    def __call__(self, system: str, name: str, *, parent: str = "", timeout: float | None = None) -> ActorProxy: ...
    @overload
    def __call__(self, system: type[A], name: str, *, parent: str = "", timeout: float | None = None) -> A: ...
    def __call__(self, system: Any, name: str, *, parent: str = "", timeout: float | None = None) -> Any:
        """Another actor, whose actions are methods, as of `client.actor`.

        The other actor's changes stay when this turn fails later. A call has the time that is left of this turn. A
        refusal that isn't caught goes on to the caller. When this turn is repeated under its operation id, the calls
        that it made are not done again; short answers come again, else None.

        Args:
            system: name of the actor system, or the class that declares the actor.
            name: of the actor.
            parent: the template that it is an instance of; it is spawned if need be. A class knows its own.
            timeout: of each call, in seconds, within the time that is left.

        Raises:
            DefinitionError: the class declares no such actor, or several.
            RuntimeError: this action is not `async`, so it can't wait.
        """
        if self._calls is None:
            words = f"action {self._action}: only an async action that a host runs can wait for another actor"
            raise RuntimeError(f"{words}; declare it by `async def`, or use ctx.effect")
        return self._calls.actor(system, name, parent=parent, timeout=timeout)

"""The types of actions, by which mypy and editors know those of `client.actor(ShoppingCart, "mary")`.

At run time an action is the method that was marked, and an actor that is called is an `ActorProxy`. To type checkers
both are the class itself, whose actions can be called in two ways: with a context, as the host does and tests do, and
without, as clients do. The asyncio client gives an object of the class, whose actions are awaited; the client for
scripts gives the class, whose actions return their answers.
"""

from __future__ import annotations

from collections.abc import Callable, Coroutine
from typing import TYPE_CHECKING, Any, Concatenate, ParamSpec, Protocol, TypeVar, overload

if TYPE_CHECKING:
    from crdtmesh.sdk.actors.context import Context

P = ParamSpec("P")
R_co = TypeVar("R_co", covariant=True)
"""The method's result: a coroutine if it is `async`."""
Answer_co = TypeVar("Answer_co", covariant=True)
"""The answer that a caller gets."""
A = TypeVar("A")


class Action(Protocol[P, R_co, Answer_co]):
    """A method that was marked as an action, as it stands in its class."""

    @property
    def __name__(self) -> str:
        """The method's name."""
        ...

    def __call__(self, actor: Any, ctx: Context[Any], /, *arguments: P.args, **named: P.kwargs) -> R_co:
        """Runs the method."""
        ...

    @overload
    def __get__(self, actor: None, owner: Any) -> OfClass[P, R_co, Answer_co]: ...
    @overload
    def __get__(self, actor: object, owner: Any) -> OfObject[P, R_co, Answer_co]: ...


class OfObject(Protocol[P, R_co, Answer_co]):
    """An action of an object: of the actor in its host, or of the proxy of the asyncio client."""

    @overload
    def __call__(self, ctx: Context[Any], /, *arguments: P.args, **named: P.kwargs) -> R_co: ...
    @overload
    def __call__(self, *arguments: P.args, **named: P.kwargs) -> Coroutine[Any, Any, Answer_co]: ...


class OfClass(Protocol[P, R_co, Answer_co]):
    """An action of a class: the method, or an action of the proxy of the client for scripts."""

    @property
    def __name__(self) -> str:
        """The method's name."""
        ...

    @overload
    def __call__(self, actor: Any, ctx: Context[Any], /, *arguments: P.args, **named: P.kwargs) -> R_co: ...
    @overload
    def __call__(self, *arguments: P.args, **named: P.kwargs) -> Answer_co: ...


class NamedAction(Protocol):
    """The decorator that `action(name=...)` gives: it marks a method."""

    @overload
    def __call__(
        self, function: Callable[Concatenate[Any, Any, P], Coroutine[Any, Any, A]], /
    ) -> Action[P, Coroutine[Any, Any, A], A]: ...
    @overload
    def __call__(self, function: Callable[Concatenate[Any, Any, P], A], /) -> Action[P, A, A]: ...

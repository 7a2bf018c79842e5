"""Types that let type checkers and editors know the actions of `client.actor(ShoppingCart, "mary")`.

At run time, an action is an ordinary method, and `client.actor` returns a proxy. Type checkers see the actor's class
instead of the proxy. Its actions have two overloads: with a context, for hosts and tests, and without, for clients. The
asyncio client is typed as returning an instance of the class, whose actions are awaited. The blocking client is typed
as returning the class itself, whose actions return their results directly.
"""

from collections.abc import Callable, Coroutine
from typing import Any, Concatenate, ParamSpec, Protocol, TypeVar, overload

lazy from crdtmesh.sdk.transport.refs import ActorRef

P = ParamSpec("P")
R_co = TypeVar("R_co", covariant=True)
"""The method's result: a coroutine if it is `async`."""
Answer_co = TypeVar("Answer_co", covariant=True)
"""The action's result as a caller gets it, after any `await`."""
A = TypeVar("A")
Signature_co = TypeVar("Signature_co", covariant=True)


class AnyContext(Protocol):
    """A `Context` with any state. That class is not imported here, because its methods take actions."""

    ref: ActorRef

    def emit(self, event: Any) -> None:
        """Appends an event to the actor's history."""
        ...


class Callee(Protocol[Signature_co]):
    """An action that is passed to `send`, `submit` or `effect`.

    Its member exists only for type checkers, which cannot infer parameters from an overloaded `__call__`.
    """

    @property
    def _as_called(self) -> Signature_co: ...


class Action(Protocol[P, R_co, Answer_co]):
    """The type of a method that is marked as an action."""

    @property
    def __name__(self) -> str:
        """The method's name."""
        ...

    def __call__(self, actor: Any, ctx: AnyContext, /, *arguments: P.args, **named: P.kwargs) -> R_co:
        """Runs the method."""
        ...

    @overload
    def __get__(self, actor: None, owner: Any) -> OfClass[P, R_co, Answer_co]: ...
    @overload
    def __get__(self, actor: object, owner: Any) -> OfObject[P, R_co, Answer_co]: ...


class OfObject(Protocol[P, R_co, Answer_co]):
    """An action accessed on an instance: the actor in its host, or the proxy of the asyncio client."""

    @property
    def _as_called(self) -> Callable[P, Answer_co]: ...

    @overload
    def __call__(self, ctx: AnyContext, /, *arguments: P.args, **named: P.kwargs) -> R_co: ...
    @overload
    def __call__(self, *arguments: P.args, **named: P.kwargs) -> Coroutine[Any, Any, Answer_co]: ...


class OfClass(Protocol[P, R_co, Answer_co]):
    """An action accessed on the class: the unbound method, or the proxy of the blocking client."""

    @property
    def _as_called(self) -> Callable[P, Answer_co]: ...

    @property
    def __name__(self) -> str:
        """The method's name."""
        ...

    @overload
    def __call__(self, actor: Any, ctx: AnyContext, /, *arguments: P.args, **named: P.kwargs) -> R_co: ...
    @overload
    def __call__(self, *arguments: P.args, **named: P.kwargs) -> Answer_co: ...


class NamedAction(Protocol):
    """The type of the decorator that `action(name=...)` returns."""

    @overload
    def __call__(
        self, function: Callable[Concatenate[Any, Any, P], Coroutine[Any, Any, A]], /
    ) -> Action[P, Coroutine[Any, Any, A], A]: ...
    @overload
    def __call__(self, function: Callable[Concatenate[Any, Any, P], A], /) -> Action[P, A, A]: ...

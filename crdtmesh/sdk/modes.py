"""Lets one method definition serve both the asyncio client and the blocking client.

A method is written once, as a coroutine or an asynchronous generator. The decorators `method` and `stream` expose it
unchanged on the asyncio client. On the blocking client they expose a blocking function or an ordinary iterator. Type
checkers tell the two apart by the object's mode, `Awaited` or `Blocking`.
"""

import asyncio
import contextlib
import weakref
from collections.abc import AsyncGenerator, Callable, Coroutine, Generator
from typing import Any, Concatenate, Final, Generic, ParamSpec, Protocol, TypeVar, overload

# The result type of a method. It defaults to `Any`, for callers that do not pass `returns=`.
R = TypeVar("R", default=Any)
# `Awaited` or `Blocking`. It defaults to `Any`, so that users can write plain `Job` for either client.
AnyMode = TypeVar("AnyMode", default=Any)

ANY_CLASS: Final[Any] = Any
"""The default value of the `returns=` and `of=` arguments, which means "do not check or convert".

It is `Any` under another name, because type checkers do not accept `Any` itself as a `type[T]`.
"""

open_iterators: Final[weakref.WeakSet[AsyncGenerator[Any]]] = weakref.WeakSet()
"""The asynchronous generators behind the iterators of blocking clients. They are closed when the program exits."""

P = ParamSpec("P")
Mode = TypeVar("Mode")


class Awaited:
    """Type argument for objects of the asyncio client, whose methods are awaited: `CounterHandle[Awaited]`."""


class Blocking:
    """Type argument for objects of the blocking client: `CounterHandle[Blocking]`."""


class Runner(Protocol):
    """Runs a coroutine on the blocking client's event loop, and waits for it."""

    def __call__(self, call: Coroutine[Any, Any, R], /) -> R:
        """Runs the coroutine and returns its result."""
        ...


class OfBoth(Generic[Mode]):
    """Base of the classes that the asyncio client and the blocking client share.

    Their decorated methods must not call each other. On the blocking client, the inner call would block the event loop
    that has to run it.
    """

    __slots__ = ("_run",)

    _run: Runner | None
    """Runs a coroutine to its end for the blocking client; None for the asyncio client."""


class method(Generic[P, R]):  # noqa: N801 - a decorator, as `property` is
    """Decorator for a coroutine method: it is awaited on the asyncio client, and blocks on the blocking client."""

    def __init__(self, function: Callable[Concatenate[Any, P], Coroutine[Any, Any, R]]) -> None:
        self._function = function
        self.__doc__ = function.__doc__

    @overload
    def __get__(self, owned: None, owner: type) -> Callable[Concatenate[Any, P], Coroutine[Any, Any, R]]: ...
    @overload
    def __get__(self, owned: OfBoth[Awaited], owner: type) -> Callable[P, Coroutine[Any, Any, R]]: ...
    @overload
    def __get__(self, owned: OfBoth[Blocking], owner: type) -> Callable[P, R]: ...
    def __get__(self, owned: OfBoth[Any] | None, owner: type) -> Any:
        function = self._function
        if owned is None:
            return function
        run = owned._run
        if run is None:
            return function.__get__(owned, owner)

        def call(*arguments: P.args, **named: P.kwargs) -> R:
            return run(function(owned, *arguments, **named))

        call.__name__, call.__doc__ = function.__name__, function.__doc__
        return call


class stream(Generic[P, R]):  # noqa: N801 - as above
    """Decorator for an async generator method. On the blocking client it becomes an ordinary generator."""

    def __init__(self, function: Callable[Concatenate[Any, P], AsyncGenerator[R]]) -> None:
        self._function = function
        self.__doc__ = function.__doc__

    @overload
    def __get__(self, owned: None, owner: type) -> Callable[Concatenate[Any, P], AsyncGenerator[R]]: ...
    @overload
    def __get__(self, owned: OfBoth[Awaited], owner: type) -> Callable[P, AsyncGenerator[R]]: ...
    @overload
    def __get__(self, owned: OfBoth[Blocking], owner: type) -> Callable[P, Generator[R]]: ...
    def __get__(self, owned: OfBoth[Any] | None, owner: type) -> Any:
        function = self._function
        if owned is None:
            return function
        run = owned._run
        if run is None:
            return function.__get__(owned, owner)

        def call(*arguments: P.args, **named: P.kwargs) -> Generator[R]:
            return _iterated(function(owned, *arguments, **named), run)

        call.__name__, call.__doc__ = function.__name__, function.__doc__
        return call


def _iterated(items: AsyncGenerator[R], run: Runner) -> Generator[R]:
    """Iterates synchronously over an asynchronous generator, and closes it when this generator is closed."""
    # After Ctrl-C, the cancelled read may still be cleaning up, and a running generator cannot be closed.
    in_use = asyncio.Lock()

    async def following() -> tuple[R, ...]:
        async with in_use:
            open_iterators.add(items)
            async for item in items:
                return (item,)
        return ()

    async def close() -> None:
        async with in_use:
            await items.aclose()

    try:
        while found := run(following()):
            yield found[0]
    finally:
        # If the client is no longer usable, asyncio closes the generator when it is collected.
        with contextlib.suppress(ConnectionError):
            run(close())

"""The signatures that type checkers see for the methods of `typed_calls`.

Each method has three overloads: an action with one argument, an action with any number of arguments, and names. The
first is needed because only a plain type variable lets a checker read `"paid"` as a `Literal`. A test keeps the
options equal to the parameters of the methods.
"""

from __future__ import annotations

from collections.abc import Callable, Coroutine, Mapping
from datetime import datetime
from typing import TYPE_CHECKING, Any, ParamSpec, Protocol, Self, TypedDict, TypeVar, TypeVarTuple, Unpack, overload

if TYPE_CHECKING:
    from crdtmesh.sdk.actors.context import AnswerT
    from crdtmesh.sdk.actors.typed_actions import Callee
    from crdtmesh.sdk.client.jobs import Job
    from crdtmesh.sdk.modes import Awaited, Blocking, OfBoth

P = ParamSpec("P")
Argument = TypeVar("Argument")
Arguments = TypeVarTuple("Arguments")
Result = TypeVar("Result")
Sent_co = TypeVar("Sent_co", covariant=True)


class _Target(TypedDict, total=False):
    system: str
    name: str


class _CallOptions(TypedDict, total=False):
    parent: str
    at: datetime | None
    delay: float | None
    metadata: Mapping[str, str] | None


class _OneWayOptions(_Target, _CallOptions, total=False):
    call_id: str
    operation_id: str
    existing: bool


class _JobOptions(_CallOptions, total=False):
    job_id: str
    priority: int
    result_ttl: str | float | None
    timeout: str | float | None


class EffectOptions(_OneWayOptions, total=False):
    """The options of `ctx.effect` with an action."""

    keep: bool


class SendOptions(_OneWayOptions, total=False):
    """The options of `client.send` with an action."""

    write: str | None
    timeout: float | None


class TurnJobOptions(_Target, _JobOptions):
    """The options of `ctx.submit` with an action, except for `answers`."""


class ClientJobOptions(_JobOptions, total=False):
    """The options of `client.submit` with names, except for `returns`."""

    write: str | None


class SubmitOptions(_Target, ClientJobOptions):
    """The options of `client.submit` with an action."""


class Effect(Protocol[P]):
    """The type of `ctx.effect`."""

    def __get__(self, context: object, owner: type) -> Self: ...
    @overload
    def __call__(
        self, action: Callee[Callable[[Argument], object]], argument: Argument, /, **options: Unpack[EffectOptions]
    ) -> None: ...
    @overload
    def __call__(
        self,
        action: Callee[Callable[[*Arguments], object]],
        /,
        *arguments: *Arguments,
        **options: Unpack[EffectOptions],
    ) -> None: ...
    @overload
    def __call__(self, *arguments: P.args, **options: P.kwargs) -> None: ...


class TurnSubmit(Protocol[P]):
    """The type of `ctx.submit`.

    The reply action must accept the job's result, and None for a failure. If the job returns nothing, the reply action
    needs no parameter.
    """

    def __get__(self, context: object, owner: type) -> Self: ...
    @overload
    def __call__(
        self,
        action: Callee[Callable[[Argument], Result]],
        argument: Argument,
        /,
        *,
        answers: Callee[Callable[[Result | None], object]] | str = "",
        **options: Unpack[TurnJobOptions],
    ) -> str: ...
    @overload
    def __call__(
        self,
        action: Callee[Callable[[*Arguments], Result]],
        /,
        *arguments: *Arguments,
        answers: Callee[Callable[[Result | None], object]] | str = "",
        **options: Unpack[TurnJobOptions],
    ) -> str: ...
    @overload
    def __call__(
        self,
        action: Callee[Callable[[*Arguments], None]],
        /,
        *arguments: *Arguments,
        answers: Callee[Callable[[], object]],
        **options: Unpack[TurnJobOptions],
    ) -> str: ...
    @overload
    def __call__(self, *arguments: P.args, **options: P.kwargs) -> str: ...


class Send(Protocol[P, Sent_co]):
    """The type of `client.send`."""

    @overload
    def __call__(
        self, action: Callee[Callable[[Argument], object]], argument: Argument, /, **options: Unpack[SendOptions]
    ) -> Sent_co: ...
    @overload
    def __call__(
        self, action: Callee[Callable[[*Arguments], object]], /, *arguments: *Arguments, **options: Unpack[SendOptions]
    ) -> Sent_co: ...
    @overload
    def __call__(self, *arguments: P.args, **options: P.kwargs) -> Sent_co: ...


class AwaitedSubmit(Protocol):
    """The type of `submit` of the asyncio client."""

    @overload
    def __call__(
        self, action: Callee[Callable[[Argument], Result]], argument: Argument, /, **options: Unpack[SubmitOptions]
    ) -> Coroutine[Any, Any, Job[Awaited, Result]]: ...
    @overload
    def __call__(
        self,
        action: Callee[Callable[[*Arguments], Result]],
        /,
        *arguments: *Arguments,
        **options: Unpack[SubmitOptions],
    ) -> Coroutine[Any, Any, Job[Awaited, Result]]: ...
    @overload
    def __call__(
        self,
        system: str,
        actor: str,
        action: str,
        argument: Any = None,
        *,
        returns: type[AnswerT] = ...,
        **options: Unpack[ClientJobOptions],
    ) -> Coroutine[Any, Any, Job[Awaited, AnswerT]]: ...


class BlockingSubmit(Protocol):
    """The type of `submit` of the blocking client."""

    @overload
    def __call__(
        self, action: Callee[Callable[[Argument], Result]], argument: Argument, /, **options: Unpack[SubmitOptions]
    ) -> Job[Blocking, Result]: ...
    @overload
    def __call__(
        self,
        action: Callee[Callable[[*Arguments], Result]],
        /,
        *arguments: *Arguments,
        **options: Unpack[SubmitOptions],
    ) -> Job[Blocking, Result]: ...
    @overload
    def __call__(
        self,
        system: str,
        actor: str,
        action: str,
        argument: Any = None,
        *,
        returns: type[AnswerT] = ...,
        **options: Unpack[ClientJobOptions],
    ) -> Job[Blocking, AnswerT]: ...


class SendMethod(Protocol[P]):
    """Selects the signatures of `send` by the client's mode."""

    @overload
    def __get__(self, owned: None, owner: type) -> Callable[..., Any]: ...
    @overload
    def __get__(self, owned: OfBoth[Awaited], owner: type) -> Send[P, Coroutine[Any, Any, None]]: ...
    @overload
    def __get__(self, owned: OfBoth[Blocking], owner: type) -> Send[P, None]: ...


class SubmitMethod(Protocol):
    """Selects the signatures of `submit` by the client's mode."""

    @overload
    def __get__(self, owned: None, owner: type) -> Callable[..., Any]: ...
    @overload
    def __get__(self, owned: OfBoth[Awaited], owner: type) -> AwaitedSubmit: ...
    @overload
    def __get__(self, owned: OfBoth[Blocking], owner: type) -> BlockingSubmit: ...

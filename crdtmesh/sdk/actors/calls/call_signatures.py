"""The signatures that type checkers see for the methods of `typed_calls`.

Each method has three overloads: an action with one argument, an action with any number of arguments, and names. The
first is needed because only a plain type variable lets a checker read `"paid"` as a `Literal`. A test keeps the
options equal to the parameters of the methods.
"""

from collections.abc import Callable, Mapping
from datetime import datetime
from typing import ParamSpec, Protocol, Self, TypedDict, TypeVar, TypeVarTuple, Unpack, overload

from crdtmesh.common.durations import Duration
lazy from crdtmesh.sdk.actors.typed_actions import Callee

P = ParamSpec("P")
Argument = TypeVar("Argument")
Arguments = TypeVarTuple("Arguments")
Result = TypeVar("Result")


class TargetOptions(TypedDict, total=False):
    """The options that select the actor of an action."""

    system: str
    name: str


class _CallOptions(TypedDict, total=False):
    parent: str
    at: datetime | None
    delay: Duration | None
    metadata: Mapping[str, str] | None


class OneWayOptions(TargetOptions, _CallOptions, total=False):
    """The options that `ctx.effect` and `client.send` share."""

    call_id: str
    operation_id: str
    existing: bool
    node: str
    expires: Duration | None


class JobOptions(_CallOptions, total=False):
    """The options that `ctx.submit` and `client.submit` share."""

    job_id: str
    priority: int
    result_ttl: Duration | None
    timeout: Duration | None


class EffectOptions(OneWayOptions, total=False):
    """The options of `ctx.effect` with an action."""

    keep: bool


class TurnJobOptions(TargetOptions, JobOptions):
    """The options of `ctx.submit` with an action, except for `answers`."""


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

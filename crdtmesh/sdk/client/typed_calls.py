"""Lets `client.send` and `client.submit` take the action itself, as `actors.calls.typed_calls` does for a turn."""

import functools
from collections.abc import Callable, Coroutine
from typing import Any, Concatenate, Protocol, TypeForm, TypeVar, Unpack, cast, overload

from crdtmesh.common.durations import Duration
from crdtmesh.sdk.actors.calls.action_targets import take_call
from crdtmesh.sdk.actors.calls.call_signatures import (
    Argument,
    Arguments,
    JobOptions,
    OneWayOptions,
    P,
    Result,
    TargetOptions,
)
from crdtmesh.sdk.actors.calls.typed_calls import starts_with_action
from crdtmesh.sdk.actors.context.context import AnswerT
from crdtmesh.sdk.actors.typed_actions import Callee
from crdtmesh.sdk.actors.typed_proxy import result_type_of
from crdtmesh.sdk.client.jobs import Job
from crdtmesh.sdk.modes import Awaited, Blocking, OfBoth, method

Sent_co = TypeVar("Sent_co", covariant=True)


class SendOptions(OneWayOptions, total=False):
    """The options of `client.send` with an action."""

    write: str | None
    timeout: Duration | None


class ClientJobOptions(JobOptions, total=False):
    """The options of `client.submit` with names, except for `returns`."""

    write: str | None


class SubmitOptions(TargetOptions, ClientJobOptions):
    """The options of `client.submit` with an action."""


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
        returns: TypeForm[AnswerT] = ...,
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
        returns: TypeForm[AnswerT] = ...,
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


def typed_send(function: Callable[Concatenate[Any, P], Coroutine[Any, Any, None]]) -> SendMethod[P]:
    """Decorates `Client.send`, in place of `method`."""
    return cast("SendMethod[P]", method(_of_client(function, has_result=False)))


def typed_submit(function: Callable[..., Coroutine[Any, Any, Any]]) -> SubmitMethod:
    """Decorates `Client.submit`, in place of `method`."""
    return cast("SubmitMethod", method(_of_client(function, has_result=True)))


def _of_client(
    function: Callable[..., Coroutine[Any, Any, Result]], *, has_result: bool
) -> Callable[..., Coroutine[Any, Any, Result]]:
    @functools.wraps(function)
    async def call(self: Any, /, *values: Any, **options: Any) -> Result:
        if not starts_with_action(values):
            return await function(self, *values, **options)
        (system, name, parent), action, argument, owner = take_call(values, options)
        if has_result:
            options.setdefault("returns", result_type_of(owner.actor_class, owner.attribute))
        return await function(self, system, name, action, argument, parent=parent, **options)

    return call

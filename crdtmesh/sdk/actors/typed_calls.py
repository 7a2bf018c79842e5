"""Lets `send`, `submit` and `effect` take the action itself, as in `ctx.submit(Cashier.charge, payment)`.

The decorators translate such a call to the form with names, which is the only one that the methods implement.
`call_signatures` describes both forms to type checkers.
"""

from __future__ import annotations

import functools
from collections.abc import Callable, Coroutine
from typing import TYPE_CHECKING, Any, Concatenate, ParamSpec, TypeVar, cast

from crdtmesh.sdk.modes import method

if TYPE_CHECKING:
    from crdtmesh.sdk.actors import call_signatures as signatures
    from crdtmesh.sdk.actors.context import Context

P = ParamSpec("P")
R = TypeVar("R")


def typed_effect(function: Callable[Concatenate[Any, P], None]) -> signatures.Effect[P]:
    """Decorates `Context.effect`."""
    return cast("signatures.Effect[P]", _of_turn(function))


def typed_turn_submit(function: Callable[Concatenate[Any, P], str]) -> signatures.TurnSubmit[P]:
    """Decorates `Context.submit`."""
    return cast("signatures.TurnSubmit[P]", _of_turn(function))


def typed_send(function: Callable[Concatenate[Any, P], Coroutine[Any, Any, None]]) -> signatures.SendMethod[P]:
    """Decorates `Client.send`, in place of `method`."""
    return cast("signatures.SendMethod[P]", method(_of_client(function, has_result=False)))


def typed_submit(function: Callable[..., Coroutine[Any, Any, Any]]) -> signatures.SubmitMethod:
    """Decorates `Client.submit`, in place of `method`."""
    return cast("signatures.SubmitMethod", method(_of_client(function, has_result=True)))


def _of_turn(function: Callable[..., R]) -> Callable[..., R]:
    @functools.wraps(function)
    def call(self: Context[Any], /, *values: Any, **options: Any) -> R:
        if not _starts_with_action(values):
            return function(self, *values, **options)
        from crdtmesh.sdk.actors.action_targets import take_call  # late, so that declaring actors loads no protobuf

        (system, name, parent), action, argument, _ = take_call(values, options, own=self.ref)
        return function(self, name, action, argument, parent=parent, system=system, **options)

    return call


def _of_client(
    function: Callable[..., Coroutine[Any, Any, R]], *, has_result: bool
) -> Callable[..., Coroutine[Any, Any, R]]:
    from crdtmesh.sdk.actors.action_targets import take_call

    @functools.wraps(function)
    async def call(self: Any, /, *values: Any, **options: Any) -> R:
        if not _starts_with_action(values):
            return await function(self, *values, **options)
        (system, name, parent), action, argument, returns = take_call(values, options)
        if has_result:
            options.setdefault("returns", returns)
        return await function(self, system, name, action, argument, parent=parent, **options)

    return call


def _starts_with_action(values: tuple[Any, ...]) -> bool:
    return bool(values) and callable(values[0]) and not isinstance(values[0], str)  # `ctx.actor` is a callable string

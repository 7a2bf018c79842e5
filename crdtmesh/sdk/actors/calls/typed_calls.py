"""Lets `ctx.effect` and `ctx.submit` take the action itself, as in `ctx.submit(Cashier.charge, payment)`.

The decorators translate such a call to the form with names, which is the only one that the methods implement.
`call_signatures` describes both forms to type checkers.
"""

import functools
from collections.abc import Callable
from typing import Any, Concatenate, ParamSpec, TypeVar, cast

lazy from crdtmesh.sdk.actors.calls import call_signatures as signatures
lazy from crdtmesh.sdk.actors.calls.action_targets import take_call
lazy from crdtmesh.sdk.actors.typed_actions import AnyContext

P = ParamSpec("P")
R = TypeVar("R")


def typed_effect(function: Callable[Concatenate[Any, P], None]) -> signatures.Effect[P]:
    """Decorates `Context.effect`."""
    return cast("signatures.Effect[P]", _of_turn(function))


def typed_turn_submit(function: Callable[Concatenate[Any, P], str]) -> signatures.TurnSubmit[P]:
    """Decorates `Context.submit`."""
    return cast("signatures.TurnSubmit[P]", _of_turn(function))


def _of_turn(function: Callable[..., R]) -> Callable[..., R]:
    @functools.wraps(function)
    def call(self: AnyContext, /, *values: Any, **options: Any) -> R:
        if not starts_with_action(values):
            return function(self, *values, **options)

        (system, name, parent), action, argument, _ = take_call(values, options, own=self.ref)
        return function(self, name, action, argument, parent=parent, system=system, **options)

    return call


def starts_with_action(values: tuple[Any, ...]) -> bool:
    """Whether the positional arguments of a call begin with an action instead of a name."""
    return bool(values) and callable(values[0]) and not isinstance(values[0], str)  # `ctx.actor` is a callable string

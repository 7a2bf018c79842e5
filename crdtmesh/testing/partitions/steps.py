"""The steps of a generated history, and the strategy that draws them."""

import inspect
import itertools
from collections.abc import Collection, Mapping, Sequence
from typing import Any, Final, NamedTuple

from hypothesis import strategies as st

from crdtmesh.common.call_metadata import init_action_in
from crdtmesh.sdk.actors.binding import MISSING, Parameter
from crdtmesh.sdk.actors.decorators import marks_of
from crdtmesh.sdk.actors.specs import ActionSpec, ActorSpec
from crdtmesh.sdk.names import nearest
from crdtmesh.testing.partitions.arguments import NoValues, values_of
from crdtmesh.wire import payloads
from crdtmesh.wire.model_notes import notes_on

Values = st.SearchStrategy[Any] | Sequence[Any]

# Each history has this many places, some of them empty. Lists of varying length would mostly be too short to fail.
STEPS_MAX: Final = 16
# A lost update needs an exchange between two calls. With four calls for each, one search in seven missed a simple one.
_CALLS_PER_EXCHANGE: Final = 2

# In seconds. An hour is beyond the drift guard, so the stamps of such a clock do not move the other clocks.
_SKEWS_S: Final = (0, 20, -20, 3_600, -3_600)

# Seconds since the previous call, in a thorough search. None is the usual second, and comes first so that a story
# shrinks to it. The long pauses are just beyond the usual limits: a minute, an hour, a day, a month and a year.
_PAUSES_S: Final = (*[None] * 6, 0, 0, 0, 90, 2 * 3_600, 2 * 86_400, 40 * 86_400, 400 * 86_400)


class CallStep(NamedTuple):
    """A call of the method `action` at a replica. A parameter that is not in `arguments` has its default.

    `pause_s` is the time since the previous call, unless it is the usual second.
    """

    replica: str
    action: str
    arguments: Mapping[str, Any]
    pause_s: int | None


class Exchange(NamedTuple):
    """An exchange between some replicas, while the others are partitioned from them."""

    replicas: tuple[str, ...]


class Plan(NamedTuple):
    """A history that has yet to run. `skews_s` says how far the clock of each replica is ahead."""

    steps: Sequence[CallStep | Exchange]
    skews_s: Mapping[str, int]


def actions_of(spec: ActorSpec, wanted: Collection[str] | None) -> dict[str, ActionSpec]:
    """Returns the actions to call, by the names of their methods. None means all that a client can simply call."""
    actions = {}
    for method in dir(spec.actor_class):
        marks = marks_of(inspect.getattr_static(spec.actor_class, method))
        action = None if marks is None else spec.actions.get(marks.name or method)
        if action is not None and not (action.takes_steps or action.is_event_only):
            actions[method] = action
    if isinstance(wanted, str):
        raise TypeError(f"actions: expected a list of names, got {wanted!r:.64}")
    if wanted is None:
        init = init_action_in(spec.actions)
        wanted = [method for method, action in actions.items() if action.name != init]
    for method in wanted:
        if method not in actions:
            raise ValueError(f"actions: {spec.name!r} has no action {method!r:.64}; {nearest(method, actions)}")
    if not wanted:
        raise ValueError(f"actions: {spec.name!r} has no action to call")
    return {method: actions[method] for method in wanted}


def plans(
    actions: Mapping[str, ActionSpec], given: Mapping[str, Values], replicas: Sequence[str], *, is_thorough: bool
) -> st.SearchStrategy[Plan]:
    """Returns a strategy for histories. `given` has the author's values, by `parameter` or `action.parameter`."""
    _check_names(given, actions)
    replica = st.sampled_from(replicas)
    pauses = st.sampled_from(_PAUSES_S) if is_thorough else st.none()
    calls = [
        st.builds(CallStep, replica, st.just(method), _arguments(method, action, given, is_thorough), pauses)
        for method, action in actions.items()
    ]
    groups = st.sampled_from([tuple(replicas), *itertools.combinations(replicas, 2)])
    kinds = [st.none(), *[st.one_of(calls)] * _CALLS_PER_EXCHANGE, st.builds(Exchange, groups)]
    step = st.sampled_from(range(len(kinds))).flatmap(kinds.__getitem__)
    steps = st.tuples(*[step] * STEPS_MAX).map(lambda drawn: [each for each in drawn if each is not None])
    skews = st.fixed_dictionaries(dict.fromkeys(replicas, st.sampled_from(_SKEWS_S)))
    return st.builds(Plan, steps, skews)


def _check_names(given: Collection[str], actions: Mapping[str, ActionSpec]) -> None:
    known = set()
    for method, action in actions.items():
        for parameter in action.signature.parameters:
            known |= {parameter.name, f"{method}.{parameter.name}"}
    for name in given:
        if name not in known:
            raise ValueError(f"arguments: no action has the parameter {name!r:.64}; {nearest(name, known)}")


def _arguments(
    method: str, action: ActionSpec, given: Mapping[str, Values], is_constrained: bool
) -> st.SearchStrategy[dict[str, Any]]:
    """A parameter with a default is sometimes left out, unless the author has given its values."""
    required: dict[str, st.SearchStrategy[Any]] = {}
    optional: dict[str, st.SearchStrategy[Any]] = {}
    for each in action.signature.parameters:
        is_given = each.name in given or f"{method}.{each.name}" in given
        values = _argument(method, each, given, is_constrained)
        (required if is_given or each.default is MISSING else optional)[each.name] = values
    return st.fixed_dictionaries(required, optional=optional)


def _argument(
    method: str, parameter: Parameter, given: Mapping[str, Values], is_constrained: bool
) -> st.SearchStrategy[Any]:
    name = f"{method}.{parameter.name}"
    values = given.get(name, given.get(parameter.name))
    if isinstance(values, st.SearchStrategy):
        return values.map(as_sent)
    if values is None:
        try:
            return values_of(parameter.annotation, is_constrained=is_constrained)
        except NoValues as error:
            raise ValueError(f"{name}: {error}; pass arguments={{{name!r}: ...}}") from None
    if isinstance(values, str | bytes) or not isinstance(values, Sequence) or not values:
        raise ValueError(f"arguments: expected a strategy or a list of values for {name}, got {values!r:.64}")
    return st.sampled_from(values).map(as_sent)


def as_sent(value: Any) -> Any:
    """Returns a value as its payload holds it. Keeps a Pydantic model whose JSON would lose which fields are unset."""
    return value if notes_on(value) else payloads.decode(*payloads.encode(value))

"""Runs a generated history, and writes it down as the lines of a test."""

from __future__ import annotations

import contextlib
import copy
from collections.abc import Callable, Mapping
from typing import Any, NamedTuple

from crdtmesh.sdk.actors.checks import Mismatch
from crdtmesh.sdk.actors.specs import ActionSpec
from crdtmesh.sdk.errors import CallError
from crdtmesh.testing.partitions.replicas import Replicas
from crdtmesh.testing.partitions.steps import CallStep, Exchange, Plan


class Call(NamedTuple):
    """A call in a history of `check_actor`.

    Attributes:
        replica: the name of the replica at which it ran.
        action: the name of the action's method.
        arguments: by parameter, as the handler got them.
        result: the result; None if the call was refused.
        error: the `CallError` with which it was refused; None if it succeeded.
    """

    replica: str
    action: str
    arguments: Mapping[str, Any]
    result: Any
    error: CallError | None


Invariant = Callable[[Any, list[Call]], object]


class Story:
    """A history as far as it has run.

    Attributes:
        calls: its calls.
        lines: statements that repeat it on `replicas`.
        is_violation: the invariant does not hold after the last call.
        error: the exception that the invariant raised then, if any.
    """

    def __init__(self) -> None:
        self.calls: list[Call] = []
        self.lines: list[str] = []
        self.is_violation = False
        self.error: Exception | None = None

    def judge(self, invariant: Invariant, state: Any) -> None:
        """Checks the invariant on the merged state. A violation ends the story."""
        shown = f"replicas.merged()  # {_brief(state.value)}"
        try:
            verdict = invariant(state, list(self.calls))
            self.is_violation = verdict is not None and not verdict
        except Exception as error:  # for example, a KeyError for an item that was lost
            self.is_violation, self.error = True, error
        if self.is_violation:
            self.lines.append(shown)


async def play(plan: Plan, replicas: Replicas[Any], actions: Mapping[str, ActionSpec], invariant: Invariant) -> Story:
    """Runs a history until its end, or until the invariant fails. A later call could hide that failure."""
    story = Story()
    async with replicas:
        for replica, skew_s in plan.skews_s.items():
            if skew_s:
                replicas.skew(replica, skew_s)
                story.lines.append(f"replicas.skew({replica!r}, {skew_s})")
        for step in plan.steps:
            if isinstance(step, Exchange):
                replicas.exchange(*step.replicas)
                story.lines.append(f"replicas.exchange({', '.join(map(repr, step.replicas))})")
                continue
            call, text = await _call(replicas, step, actions[step.action])
            story.calls.append(call)
            story.lines += _lines_of(call, text)
            story.judge(invariant, replicas.merged())
            if story.is_violation:
                break
    return story


async def _call(replicas: Replicas[Any], step: CallStep, action: ActionSpec) -> tuple[Call, str]:
    """Makes a call. Returns it with the statement that makes it."""
    parameters = action.signature.parameters
    values = [step.arguments[each.name] for each in parameters if not each.is_keyword_only]
    named = {each.name: step.arguments[each.name] for each in parameters if each.is_keyword_only}
    listed = [*map(repr, values), *(f"{name}={value!r}" for name, value in named.items())]
    text = f"await replicas.at({step.replica!r}).{step.action}({', '.join(listed)})"
    arguments = dict(step.arguments)
    for parameter in parameters:
        with contextlib.suppress(Mismatch):  # the call is refused, and keeps the argument as it was sent
            arguments[parameter.name] = parameter.check(copy.deepcopy(arguments[parameter.name]))
    try:
        result = await getattr(replicas.at(step.replica), step.action)(*values, **named)
    except CallError as error:
        return Call(step.replica, step.action, arguments, None, error), text
    return Call(step.replica, step.action, arguments, result, None), text


def _lines_of(call: Call, text: str) -> list[str]:
    if call.error is not None:
        return [f"with pytest.raises({type(call.error).__name__}):  # {_brief(str(call.error))}", f"    {text}"]
    return [text if call.result is None else f"{text}  # {_brief(call.result)}"]


def _brief(value: Any) -> str:
    """Returns a value for a comment, on one line."""
    return " ".join(repr(value).splitlines())

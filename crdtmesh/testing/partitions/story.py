"""Runs a generated history, and writes it down as the lines of a test."""

from __future__ import annotations

import contextlib
import copy
from collections.abc import Callable, Mapping, Sequence
from typing import Any, NamedTuple

from google.protobuf import text_format
from google.protobuf.message import Message

from crdtmesh.sdk.actors.checks import Mismatch
from crdtmesh.sdk.actors.specs import ActionSpec
from crdtmesh.sdk.actors.type_hints import init_aliases
from crdtmesh.sdk.errors import CallError
from crdtmesh.testing.partitions.replicas import Replicas
from crdtmesh.testing.partitions.steps import CallStep, Exchange, Plan, as_sent
from crdtmesh.wire.model_notes import children_of, is_model, notes_on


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
    values: list[Any] = []
    named: dict[str, Any] = {}
    arguments: dict[str, Any] = {}
    for position, parameter in enumerate(action.signature.parameters):
        name = parameter.name
        arguments[name] = value = step.arguments.get(name, parameter.default)
        if name not in step.arguments:
            continue
        if parameter.is_keyword_only or position > len(values):
            named[name] = value
        else:
            values.append(value)
        with contextlib.suppress(Mismatch):  # the call is refused, and keeps the argument as it was sent
            arguments[name] = copy.deepcopy(value) if notes_on(value) else parameter.check(copy.deepcopy(value))
    listed = [*map(_source, values), *(f"{name}={_source(value)}" for name, value in named.items())]
    text = f"await replicas.at({step.replica!r}).{step.action}({', '.join(listed)})"
    try:
        result = await getattr(replicas.at(step.replica), step.action)(*values, **named)
    except CallError as error:
        return Call(step.replica, step.action, arguments, None, error), text
    return Call(step.replica, step.action, arguments, result, None), text


def _source(value: Any) -> str:
    """Returns an expression for an argument."""
    kind = type(value)
    if isinstance(value, Message):
        return f"text_format.Parse({text_format.MessageToString(value, as_one_line=True)!r}, {kind.__name__}())"
    if not notes_on(value):
        return repr(as_sent(value))
    children = {name: _source(child) for name, child in children_of(value).items()}
    if is_model(kind):
        aliases = init_aliases(kind)
        fields = [
            f"{aliases.get(name, name)}={text}" for name, text in children.items() if name in value.model_fields_set
        ]
        return f"{kind.__name__}({', '.join(fields)})"
    if isinstance(value, Sequence):
        return f"[{', '.join(children.values())}]"
    return "{" + ", ".join(f"{name!r}: {text}" for name, text in children.items()) + "}"


def _lines_of(call: Call, text: str) -> list[str]:
    if call.error is not None:
        return [f"with pytest.raises({type(call.error).__name__}):  # {_brief(str(call.error))}", f"    {text}"]
    return [text if call.result is None else f"{text}  # {_brief(call.result)}"]


def _brief(value: Any) -> str:
    """Returns a value for a comment, on one line."""
    return " ".join(repr(value).splitlines())

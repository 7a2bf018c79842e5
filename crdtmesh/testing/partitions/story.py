"""Runs a generated history, and writes it down as the lines of a test."""

import contextlib
import copy
import inspect
import keyword
from collections.abc import Callable, Mapping, Sequence
from datetime import datetime
from typing import Any, NamedTuple

from google.protobuf import text_format
from google.protobuf.message import Message

from crdtmesh.sdk.actors.specs import ActionSpec
from crdtmesh.sdk.errors import CallError, HandlerError
from crdtmesh.sdk.host.turn_logs import collected_failures
from crdtmesh.sdk.values.checks import Mismatch
from crdtmesh.sdk.values.type_hints import init_aliases, pydantic_fields
from crdtmesh.testing.actors import Asked
from crdtmesh.testing.partitions.replica import NestedWrite
from crdtmesh.testing.partitions.replicas import START, Replicas, nested_writes_at
from crdtmesh.testing.partitions.steps import CallStep, Exchange, Plan, as_sent
from crdtmesh.wire.model_notes import children_of, is_model, notes_on


class _CallValues(NamedTuple):
    replica: str
    action: str
    arguments: Mapping[str, Any]
    result: Any
    error: CallError | None


class Call(_CallValues):
    """A call in a history of `check_actor`. It unpacks into its first five attributes.

    Attributes:
        replica: the name of the replica at which it ran.
        action: the name of the action's method.
        arguments: by parameter, as the handler got them.
        result: the result; None if the call was refused.
        error: the `CallError` with which it was refused; None if it succeeded.
        time: the true time at which it ran.
        now: the time on the replica's clock, as in `ctx.now`.
        effects: the effects and broadcasts that it requested, each with a `target`, an `action` and a `value`.
    """

    time: datetime = START
    now: datetime = START
    effects: Sequence[Asked] = ()


Invariant = Callable[[Any, list[Call]], object]
Setup = Callable[[Replicas[Any]], object]


class Crash(NamedTuple):
    """A kind of unexpected exception: the action that was called, and the class that a handler raised."""

    action: str
    exception: type[BaseException]


class Story:
    """A history as far as it has run.

    Attributes:
        calls: its calls.
        lines: statements that repeat it on `replicas`.
        is_violation: the invariant does not hold after the last call.
        error: the exception that the invariant raised then, if any.
        crashes: for each kind of unexpected exception, the lines up to the first call that met it.
        nested_writes: the action and the nested writes of each call that has made some.
    """

    def __init__(self) -> None:
        self.calls: list[Call] = []
        self.lines: list[str] = []
        self.is_violation = False
        self.error: Exception | None = None
        self.crashes: dict[Crash, list[str]] = {}
        self.nested_writes: list[tuple[str, list[NestedWrite]]] = []

    def add(self, call: Call, text: str, exceptions: Sequence[BaseException]) -> None:
        """Records a call, the statement that made it, and the exceptions of its handlers."""
        self.calls.append(call)
        self.lines += _lines_of(call, text)
        for exception in exceptions:
            # A `ValueError` is a common way to refuse. A `HandlerError` repeats a nested handler's own exception.
            if not isinstance(exception, ValueError | HandlerError):
                self.crashes.setdefault(Crash(call.action, type(exception)), list(self.lines))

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


async def play(
    plan: Plan, replicas: Replicas[Any], actions: Mapping[str, ActionSpec], invariant: Invariant, setup: Setup | None
) -> Story:
    """Runs a history until its end, or until the invariant fails. A later call could hide that failure."""
    story = Story()
    async with replicas:
        if setup is not None:
            story.lines.append(await _prepare(replicas, setup))
        for replica, skew_s in plan.skews_s.items():
            if skew_s:
                replicas.skew(replica, skew_s)
                story.lines.append(f"replicas.skew({replica!r}, {skew_s})")
        for step in plan.steps:
            if isinstance(step, Exchange):
                replicas.exchange(*step.replicas)
                story.lines.append(f"replicas.exchange({', '.join(map(repr, step.replicas))})")
                continue
            if step.pause_s is not None:
                replicas.next_call_after(step.pause_s)
                story.lines.append(f"replicas.next_call_after({_duration(step.pause_s)})")
            writes = nested_writes_at(replicas, step.replica)
            writes.clear()
            with collected_failures() as exceptions:
                call, text = await _call(replicas, step, actions[step.action])
            if writes:
                story.nested_writes.append((step.action, list(writes)))
            story.add(call, text, exceptions)
            story.judge(invariant, replicas.merged())
            if story.is_violation:
                break
    return story


async def _prepare(replicas: Replicas[Any], setup: Setup) -> str:
    """Runs the author's setup. Returns the statement that runs it."""
    name = getattr(setup, "__name__", "")
    text = f"{name if name.isidentifier() else 'setup'}(replicas)"
    result = setup(replicas)
    if not inspect.isawaitable(result):
        return text
    await result
    return f"await {text}"


def _duration(pause_s: int) -> str:
    """Returns an expression for a pause, in its largest unit."""
    for unit, unit_s in (("d", 86_400), ("h", 3_600), ("s", 1)):
        if pause_s and pause_s % unit_s == 0:
            return f"'{pause_s // unit_s}{unit}'"
    return "0"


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
    effects_before = len(replicas.asked(step.replica))
    try:
        result = await getattr(replicas.at(step.replica), step.action)(*values, **named)
    except CallError as error:
        call = Call(step.replica, step.action, arguments, None, error)
    else:
        call = Call(step.replica, step.action, arguments, result, None)
    call.time = replicas.now()
    call.now = replicas.now(step.replica)
    call.effects = replicas.asked(step.replica)[effects_before:]
    return call, text


def _source(value: Any) -> str:
    """Returns an expression for an argument."""
    kind = type(value)
    if isinstance(value, Message):
        return f"text_format.Parse({text_format.MessageToString(value, as_one_line=True)!r}, {kind.__name__}())"
    if not notes_on(value):
        return repr(as_sent(value))
    children = {name: _source(child) for name, child in children_of(value).items()}
    if is_model(kind):
        return _model_source(kind, {name: text for name, text in children.items() if name in value.model_fields_set})
    if isinstance(value, Sequence):
        return f"[{', '.join(children.values())}]"
    return _dict_source(children)


def _model_source(kind: Any, fields: Mapping[str, str]) -> str:
    """Returns an expression for a Pydantic model, given one for each field that is set."""
    aliases = init_aliases(kind)
    aliased = {name for name, field in pydantic_fields(kind).items() if field.validation_alias is not None}
    takes_aliases = kind.model_config.get("validate_by_alias", True)
    if any(name not in aliases or not takes_aliases for name in aliased & fields.keys()):  # such as an `AliasPath`
        return f"{kind.__name__}.model_validate({_dict_source(fields)}, by_name=True)"
    keywords = {aliases.get(name, name): text for name, text in fields.items()}
    if all(map(_can_be_keyword_argument, keywords)):
        return f"{kind.__name__}({', '.join(f'{name}={text}' for name, text in keywords.items())})"
    return f"{kind.__name__}(**{_dict_source(keywords)})"


def _can_be_keyword_argument(name: str) -> bool:
    # Python normalizes other letters, such as the micro sign, so they could name another key.
    return name.isascii() and name.isidentifier() and not keyword.iskeyword(name) and name != "__debug__"


def _dict_source(items: Mapping[Any, str]) -> str:
    return "{" + ", ".join(f"{name!r}: {text}" for name, text in items.items()) + "}"


def _lines_of(call: Call, text: str) -> list[str]:
    if call.error is not None:
        return [f"with pytest.raises({type(call.error).__name__}):  # {_brief(str(call.error))}", f"    {text}"]
    return [text if call.result is None else f"{text}  # {_brief(call.result)}"]


def _brief(value: Any) -> str:
    """Returns a value for a comment, on one line."""
    return " ".join(repr(value).splitlines())

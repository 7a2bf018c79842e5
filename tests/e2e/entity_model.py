"""The compatibility kit's entity models (event-sourced, value and replicated), written with the Python SDK.

A request lists steps (emit, update, delete, forward or fail) and effects. Forwards and effects go to `two`, which
returns nothing and records its calls.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Any

from crdtmesh.sdk import Context, PNCounter, System, action, applies, follows

system = System("tck")

Steps = list[list[str]]


@dataclass
class Persisted:
    value: str = ""


@dataclass
class Appended:
    value: str


class Entity:
    @action
    def process(self, ctx: Context[Persisted], steps: Steps) -> Any:
        """Runs the listed steps, and returns the resulting value or forwards the call to another actor."""
        forwarded = None
        for kind, text in steps:
            if kind == "emit":
                ctx.emit(Appended(text))
            elif kind == "update":
                ctx.state.value = text
            elif kind == "delete":
                ctx.state = Persisted()
            elif kind == "effect":
                ctx.effect("two", "call", text)
            elif kind == "forward":
                forwarded = ctx.pipe("two", "call", text)
            else:
                raise RuntimeError(text)
        return ctx.state.value if forwarded is None else forwarded


@system.actor("event-sourced", unnamed=True, state=Persisted, history="1h")
class EventSourced(Entity):
    @applies
    def appended(self, state: Persisted, event: Appended) -> None:
        state.value += event.value


@system.actor("value", unnamed=True, state=Persisted)
class Value(Entity):
    pass


@system.actor("two")
class Two:
    def __init__(self) -> None:
        self.served: list[str] = []

    @action
    def call(self, ctx: Context, name: str) -> str:
        self.served.append(name)
        return ""

    @action
    def served_since(self, ctx: Context) -> list[str]:
        """Returns the calls that it served since this action was last called."""
        served, self.served = self.served, []
        return served


@dataclass
class Heard:
    """The messages that a subscriber received, as `entity: text`."""

    texts: list[str] = field(default_factory=list)


@system.actor("subscriber", state=Heard)
class Subscriber:
    @follows("event-sourced")
    def process_event(self, ctx: Context[Heard], event: Appended) -> None:
        assert ctx.caller is not None
        ctx.state.texts.append(f"{ctx.caller.name}: {event.value}")
        if event.value == "forward":
            ctx.effect("two", "call", ctx.caller.name)

    @follows("event-sourced")
    def process_any_event(self, ctx: Context[Heard], event: Any) -> None:
        assert ctx.caller is not None
        ctx.state.texts.append(f"{ctx.caller.name}: any {event['value']}")

    @action
    def heard(self, ctx: Context[Heard]) -> list[str]:
        return ctx.state.texts


TYPES = ("GCounter", "PNCounter", "GSet", "ORSet", "LWWRegister", "EWFlag", "ORMap", "Vote")


class Replicated:
    @action
    def process(self, ctx: Context[Any], steps: list[list[Any]]) -> Any:
        """Calls methods on the state or, for a map, on the counter under a key."""
        forwarded = None
        for name, *arguments in steps:
            if name == "count":
                key, amount = arguments
                counter = ctx.state[key, PNCounter]
                (counter.increment if amount > 0 else counter.decrement)(abs(amount))
            elif name == "forward":
                forwarded = ctx.pipe("two", "call", arguments[0])
            elif name == "fail":
                raise RuntimeError(arguments[0])
            else:
                getattr(ctx.state, name)(*arguments)
        return forwarded


for _name in TYPES:
    system.actor(_name, unnamed=True, state=_name)(type(_name, (Replicated,), {}))

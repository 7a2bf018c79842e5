"""Shrinks a failing application, by one simplification after another, for as long as it fails."""

import dataclasses
from collections.abc import Callable, Iterator
from dataclasses import replace
from typing import Any

from tests.applications.program import Application, Call, Work, is_valid

_SIMPLER_WAYS = {
    "contract": "client with id",
    "client with id": "client",
    "plain message": "one-way",
    "delayed": "durable",
    "schedule": "durable",
    "job": "durable",
    "message": "durable",
    "ordered message": "message",
    "named": "nested",
    "forward": "pipe",
}


def shrink(application: Application, fails: Callable[[Application], bool]) -> Application:
    """Returns an application that fails, and of which no simplification does."""
    while len(works := application.works) > 1:  # most failures need only one work, and the first runs cost the most
        halves = (replace(application, works=half) for half in (works[: len(works) // 2], works[len(works) // 2 :]))
        if (failing := next(filter(fails, halves), None)) is None:
            break
        application = failing
    tried = {application}
    position = 0
    while True:
        candidates = list(_simpler(application))
        # The search goes on where it last succeeded, because the earlier candidates will probably pass again.
        for step in range(len(candidates)):
            index = (position + step) % len(candidates)
            candidate = candidates[index]
            if candidate not in tried and is_valid(candidate):
                tried.add(candidate)
                if fails(candidate):
                    application, position = candidate, index
                    break
        else:
            return application


def _simpler(value: Any) -> Iterator[Any]:
    """Yields the values that differ from this one by one simplification."""
    if isinstance(value, tuple):
        for index in range(len(value)):
            yield value[:index] + value[index + 1 :]
        for index, item in enumerate(value):
            yield from ((*value[:index], each, *value[index + 1 :]) for each in _simpler(item))
    elif dataclasses.is_dataclass(value):
        fields = dataclasses.fields(value)
        for field in fields:
            if field.default not in (dataclasses.MISSING, getattr(value, field.name)):
                yield replace(value, **{field.name: field.default})
        yield from _shortcuts(value)
        for field in reversed(fields):
            yield from (replace(value, **{field.name: each}) for each in _simpler(getattr(value, field.name)))


def _shortcuts(value: Any) -> Iterator[Any]:
    if isinstance(value, Work):
        for call in value.call.calls:
            yield from (replace(value, call=_made_by(call, by)) for by in (call.by, value.call.by))
    elif isinstance(value, Call):
        if value.undo is not None:
            yield _made_by(value, value.by)
        if value.by in _SIMPLER_WAYS:
            yield replace(value, by=_SIMPLER_WAYS[value.by])


def _made_by(call: Call, by: str) -> Call:
    return Call(by, call.actor, call.action, call.steps, call.policy)

"""Searches for a history in which the replicas of an actor converge to a state that its author did not mean."""

from __future__ import annotations

import asyncio
import contextlib
import inspect
import logging
import random
import textwrap
import warnings
from collections.abc import Collection, Iterator, Mapping
from typing import Final

import hypothesis
from hypothesis.errors import NoSuchExample

from crdtmesh.sdk.actors.system import System
from crdtmesh.sdk.errors import CallError
from crdtmesh.testing.checks import search_settings
from crdtmesh.testing.partitions.replicas import COUNT_DEFAULT, Replicas, find_spec, replica_names
from crdtmesh.testing.partitions.steps import Plan, Values, actions_of, plans
from crdtmesh.testing.partitions.story import Call, Invariant, Story, play

HISTORIES: Final = 200
"""Default number of histories: about two seconds for a small actor."""


class Counterexample(AssertionError):
    """`check_actor` has found a history after which the invariant does not hold.

    Attributes:
        story: the history as Python statements, which a test can run.
    """

    def __init__(self, story: str) -> None:
        super().__init__(f"the invariant does not hold after this history:\n\n{textwrap.indent(story, '    ')}")
        self.story = story


def check_actor(  # noqa: PLR0913 - options by name
    system: System,
    actor: type,
    invariant: Invariant,
    *,
    name: str = "",
    actions: Collection[str] | None = None,
    arguments: Mapping[str, Values] | None = None,
    count: int = COUNT_DEFAULT,
    examples: int = HISTORIES,
    seed: int = 0,
) -> None:
    """Asserts an invariant of an actor with CRDT state after random calls, partitions and clock skews.

    Each history runs on new `Replicas`, with a check after each call. Call this from a synchronous test.

    Args:
        system: the system under test.
        actor: the actor's class.
        invariant: gets the merged state, as in `ctx.state`, and the list of each `Call`, including refused calls. It
            fails by raising, or by returning False.
        name: as for `Replicas`.
        actions: the methods to call; by default, all actions except `init` and streams.
        arguments: a Hypothesis strategy or a list of values, by `parameter` or by `action.parameter`. Other parameters
            get a few values of their annotation, such as "a" and "b", or 1, 2 and 3, and sometimes their default.
        count: the number of replicas.
        examples: how many histories to try.
        seed: selects the histories.

    Raises:
        Counterexample: the invariant does not hold. The message has the shortest such history that was found.
        AssertionError: every call was refused, so nothing was checked. If only some actions never succeed, it warns.
        ValueError: the actor has no CRDT state, or a name in `actions` or `arguments` is unknown.
    """
    __tracebackhide__ = True  # pytest then shows the story directly below the user's test
    _check_use(invariant, count)
    called = actions_of(find_spec(system, actor, name), actions)
    histories = plans(called, arguments or {}, replica_names(count))
    violations: dict[str, Story | None] = {}
    coverage = _Coverage()

    def is_violation(plan: Plan) -> bool:
        key = repr(plan)  # while it shrinks, Hypothesis draws the same history in many ways
        if key not in violations:
            story = runner.run(play(plan, Replicas(system, actor, name, count=count), called, invariant))
            coverage.record(story.calls)
            violations[key] = story if story.is_violation else None
        return violations[key] is not None

    settings = search_settings(examples, shrink=True)
    story = None
    with asyncio.Runner() as runner, _without_host_logs(), contextlib.suppress(NoSuchExample):
        rng = random.Random(seed)  # noqa: S311 - makes the search repeatable
        story = violations[repr(hypothesis.find(histories, is_violation, settings=settings, random=rng))]
    if story is None:
        coverage.report()
        return
    lines = [_opening(actor, name, count), *story.lines]
    raise Counterexample("\n    ".join(lines)) from story.error


def _opening(actor: type, name: str, count: int) -> str:
    arguments = ["system", actor.__name__]
    if name:
        arguments.append(repr(name))
    if count != COUNT_DEFAULT:
        arguments.append(f"count={count}")
    return f"async with Replicas({', '.join(arguments)}) as replicas:"


def _check_use(invariant: Invariant, count: int) -> None:
    if inspect.iscoroutinefunction(invariant):
        raise TypeError("invariant: expected a synchronous function, got an async one")
    try:
        inspect.signature(invariant).bind("state", "calls")
    except TypeError:  # it would otherwise be reported as a violation
        raise TypeError("invariant: expected a function with the two parameters state and calls") from None
    if count < 2:
        raise ValueError(f"count: expected at least 2 replicas, got {count}")
    try:
        asyncio.get_running_loop()
    except RuntimeError:
        return
    raise RuntimeError("check_actor runs its own event loop; call it from a test that is not async")


class _Coverage:
    """Finds the actions that were always refused, because an invariant holds trivially for them."""

    def __init__(self) -> None:
        self._succeeded: set[str] = set()
        self._refused: dict[str, CallError] = {}

    def record(self, calls: list[Call]) -> None:
        for call in calls:
            if call.error is None:
                self._succeeded.add(call.action)
            else:
                self._refused.setdefault(call.action, call.error)

    def report(self) -> None:
        for action in sorted(self._refused.keys() - self._succeeded):
            message = f"every call of {action} was refused, so it was not checked: {self._refused[action]}"
            if not self._succeeded:
                raise AssertionError(message)
            warnings.warn(message, stacklevel=3)


@contextlib.contextmanager
def _without_host_logs() -> Iterator[None]:
    """Drops the tracebacks of failed turns, of which hundreds would bury the story. The story has their messages."""

    def is_shown(record: logging.LogRecord) -> bool:
        return record.msg != "turn.failed"

    log = logging.getLogger("crdtmesh.sdk.host")
    log.addFilter(is_shown)
    try:
        yield
    finally:
        log.removeFilter(is_shown)

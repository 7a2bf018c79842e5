"""Timers and subscriptions are actions, in any order of the decorators."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any

import pytest

from crdtmesh.common.cron_times import parse_cron
from crdtmesh.edge.adapters.registration import definitions_from
from crdtmesh.sdk import Context, ORSet, System, action, listens, timer
from crdtmesh.sdk.actors.decorators import declarations_of, marks_of
from crdtmesh.sdk.errors import DefinitionError
from crdtmesh.sdk.host.host_session import registration


@dataclass
class Note:
    text: str = ""


class Clock:
    @timer(every=0.5)
    @action(name="beat")
    def tick(self, ctx: Context) -> None: ...

    @listens("hours", "days")
    def ring(self, ctx: Context, hour: int) -> None: ...


class Needy:
    @timer(every=1)
    def tick(self, ctx: Context, count: int) -> None: ...


def test_decorators_declare_actions_with_their_period_and_topics() -> None:
    system = System("s")
    system.actor("clock")(Clock)
    actions = system.actors["clock"].actions
    assert (500, ()) == (actions["beat"].timer_ms, actions["beat"].topics)
    assert (None, ("hours", "days")) == (actions["ring"].timer_ms, actions["ring"].topics)


@pytest.mark.parametrize("every", [0, -1, 0.0001, 1e9, float("nan"), "soon", None])
def test_invalid_periods_are_refused(every: Any) -> None:
    with pytest.raises(DefinitionError, match="every"):
        timer(every=every)


def test_schedules_accumulate_and_are_registered() -> None:
    class Report:
        @timer(cron="0 6 * * *", zone="Europe/Berlin")
        @timer(cron="@hourly")
        def send(self, ctx: Context) -> None: ...

    system = System("s")
    system.actor("report")(Report)
    (found,) = definitions_from(registration(system))
    assert (("send", parse_cron("0 6 * * *", "Europe/Berlin")), ("send", parse_cron("0 * * * *"))) == found.crons


@pytest.mark.parametrize(
    ("options", "words"),
    [
        ({"cron": "0 0 30 2 *"}, "never comes"),
        ({"cron": "0 6 * * *", "zone": "Europe/Atlantis"}, "time zone"),
        ({"cron": "0 6 * * *", "every": 5}, "two decorators"),
        ({}, "every"),
    ],
)
def test_invalid_schedules_are_refused_at_declaration(options: Any, words: str) -> None:
    with pytest.raises(DefinitionError, match=words):
        timer(**options)


def test_a_timer_passes_no_argument_and_a_channel_needs_its_action() -> None:
    with pytest.raises(DefinitionError, match="give its parameters defaults"):
        System("s").actor("needy")(Needy)
    with pytest.raises(DefinitionError, match="'receive'"):
        System("s").actor("clock", channels=["hours"])(Clock)
    with pytest.raises(DefinitionError, match="topics"):
        listens()
    with pytest.raises(DefinitionError, match="topics"):
        listens(Clock.ring)


@pytest.mark.parametrize(
    ("options", "words"),
    [
        ({"state": ORSet, "initial": {}}, "opaque"),
        ({"placement": "available"}, "opaque"),
        ({"state": Note, "placement": "anywhere"}, "placement"),
        ({"state": Note, "write": "most"}, "write"),
        ({"state": Note, "initial": {"text": "x"}}, "initial"),
        ({"idle_timeout": 0}, "idle_timeout"),
        ({"revisions": 1}, "for opaque states"),
        ({"state": dict, "revisions": 33}, "expected 0 to 32, got 33"),
        ({"state": dict, "revisions": "8"}, "expected 0 to 32, got '8'"),
    ],
)
def test_options_that_do_not_fit_are_refused(options: dict[str, Any], words: str) -> None:
    with pytest.raises(DefinitionError, match=words):
        System("s").actor("a", **options)


def test_second_period_of_one_method_is_refused() -> None:
    once = timer(every=2)(lambda self, ctx: None)
    with pytest.raises(DefinitionError, match="only one period"):
        timer(every=6)(once)


def test_class_that_is_declared_again_records_its_actor_once() -> None:
    class Till:
        @action
        def sell(self, ctx: Context) -> None: ...

    for _ in range(3):
        System("shop").actor("till")(Till)

    assert 1 == len(declarations_of(Till)) == len(marks_of(Till.sell).owners)

"""The follow-up work that a handler requests, encoded as Spawn's messages."""

from __future__ import annotations

from datetime import UTC, datetime
from typing import Any

import pytest

from crdtmesh.common.call_metadata import JOB_DURATION_MS_MAX, JOB_ID_CHARS_MAX
from crdtmesh.common.levels import OPERATION_METADATA
from crdtmesh.replication.options import TTL_MS_MAX
from crdtmesh.replication.state.entries.operation_ids import OPERATION_ID_CHARS_MAX
from crdtmesh.sdk import ActorRef, Context
from crdtmesh.sdk.transport.times import scheduled_ms
from crdtmesh.wire import payloads
from crdtmesh.wire.tags import EFFECTS_MAX


def context() -> Context[None]:
    return Context(None, ref=ActorRef("shops", "till"))


def test_effects_name_actor_action_payload_and_time() -> None:
    ctx = context()
    ctx.effect("stock", "sell", 2)
    ctx.effect("mary", "greet", parent="customer", delay=1.5, metadata={"k": "v"})
    assert ctx.asks is not None
    first, second = (effect.request for effect in ctx.asks.workflow.effects)
    assert ("shops", "stock", "sell", 0) == (
        first.actor.id.system,
        first.actor.id.name,
        first.action_name,
        first.scheduled_to,
    )
    assert 2 == payloads.decode(first.value.type_url, first.value.value)
    assert ("customer", 1_500, {"k": "v"}) == (
        second.actor.id.parent,
        second.scheduled_to,
        dict(second.metadata),
    )
    assert second.WhichOneof("payload") is None


def test_turn_may_broadcast_only_once() -> None:
    ctx = context()
    ctx.broadcast("sold", {"item": "milk"})
    assert ctx.asks is not None
    assert "sold" == ctx.asks.workflow.broadcast.channel_group
    with pytest.raises(ValueError, match="one broadcast"):
        ctx.broadcast("sold")


def test_pipe_gives_the_result_and_forward_replaces_it() -> None:
    ctx = context()
    assert [1] == ctx.pipe("next", "take", [1], parent="stage")
    assert ctx.asks is not None
    assert ("next", "take", "stage") == (
        ctx.asks.workflow.pipe.actor,
        ctx.asks.workflow.pipe.action_name,
        ctx.asks.workflow.pipe.register_ref,
    )
    assert ctx.forward("other", "take") is None
    assert "forward" == ctx.asks.workflow.WhichOneof("routing")


def test_a_turn_that_asks_for_nothing_has_no_workflow() -> None:
    assert context().asks is None


def test_times_are_absolute_and_delays_relative() -> None:
    assert 0 == scheduled_ms(None, None)
    assert 1_700_000_000_000 == scheduled_ms(datetime.fromtimestamp(1_700_000_000, UTC), None)
    assert 1 == scheduled_ms(None, 0)
    assert 2_500 == scheduled_ms(None, 2.5)


@pytest.mark.parametrize("year", [1, 1969, 1970, 1971, 1973])
def test_time_too_early_for_the_wire_means_durable_and_now(year: int) -> None:
    assert 1 == scheduled_ms(datetime(year, 1, 1, tzinfo=UTC), None)


@pytest.mark.parametrize(
    ("at", "delay", "words"),
    [
        (datetime(2030, 1, 1), None, "time zone"),  # noqa: DTZ001 - that is what is refused
        (datetime(2030, 1, 1, tzinfo=UTC), 1.0, "both"),
        (None, -1.0, "delay"),
        (None, 1e12, "use at"),
        (None, float("nan"), "delay"),
    ],
)
def test_invalid_times_are_refused(at: Any, delay: Any, words: str) -> None:
    with pytest.raises(ValueError, match=words):
        scheduled_ms(at, delay)


def test_target_without_a_name_is_refused_immediately() -> None:
    for ask in (
        lambda: context().effect("", "sell"),
        lambda: context().effect("stock", ""),
        lambda: context().pipe("", "take", 1),
        lambda: context().forward("next", ""),
    ):
        with pytest.raises(ValueError, match="expected the names"):
            ask()


def test_a_turn_has_a_bounded_number_of_effects() -> None:
    ctx = context()
    for _ in range(EFFECTS_MAX):
        ctx.effect("stock", "sell")
    with pytest.raises(ValueError, match="1024 effects a turn"):
        ctx.effect("stock", "sell")


def test_a_handler_sees_the_operation_id_of_its_call() -> None:
    assert ("order-7", "") == (
        Context(None, metadata={OPERATION_METADATA: "order-7"}).operation_id,
        Context(None, metadata={"trace": "1"}).operation_id,
    )


@pytest.mark.parametrize(
    "option", [{"job_id": "i" * 129}, {"job_id": "a\nb"}, {"result_ttl": "3661d"}, {"timeout": 1e18}]
)
def test_job_that_the_node_would_refuse_fails_the_turn(option) -> None:
    ctx = context()
    with pytest.raises(ValueError, match=f"{next(iter(option))}: expected"):
        ctx.submit("render", "encode", **option)
    assert ctx.asks is None


def test_job_at_the_limits_of_the_node_is_accepted() -> None:
    assert (OPERATION_ID_CHARS_MAX, TTL_MS_MAX) == (JOB_ID_CHARS_MAX, JOB_DURATION_MS_MAX)
    assert "i" * 128 == context().submit("render", "encode", job_id="i" * 128, result_ttl="3660d")

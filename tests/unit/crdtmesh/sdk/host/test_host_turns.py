"""Turns of a host, seen from the node's side of a real stream."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Any

import pytest

from crdtmesh.sdk.actors.system import System
from crdtmesh.sdk.host.calls import HostCalls
from crdtmesh.sdk.host.turns import TURNS_AT_ONCE, Turns
from crdtmesh.wire.gen.crdtmesh.v1 import actors_pb2 as pb
from crdtmesh.wire.gen.spawn.actors import actor_pb2
from tests.unit.crdtmesh.sdk.host_double import ACTORS, change, gates, running, whole

if TYPE_CHECKING:
    from tests.unit.crdtmesh.sdk.conftest import Node


async def test_turn_sees_the_state_and_answers_with_its_operations(node: Node) -> None:
    async with running(node) as host:
        assert (["bread", "milk"], [("add", "milk")]) == await host.call("list", "add", "milk")
        assert (8, [("decrement", 2)]) == await host.call("stock", "sell", 2)


async def test_a_released_actor_starts_from_the_state_that_comes_next(node: Node) -> None:
    async with running(node) as host:
        await host.call("list", "add", "milk")
        result = await host.call("list", "members", released=[ACTORS["list"]], states=[change(["eggs"], [])])
        assert (["eggs"], []) == result


async def test_host_applies_its_own_operations_and_those_of_others(node: Node) -> None:
    async with running(node) as host:
        await host.call("list", "add", "milk")
        result = await host.call("list", "members", states=[change(["eggs"], ["bread"])])
        assert (["eggs", "milk"], []) == result
        assert (5, [("decrement", 1)]) == await host.call("stock", "sell", states=[whole("stock", 6)])


async def test_failed_turn_is_rolled_back(node: Node) -> None:
    async with running(node) as host:
        assert "ValueError: no milk today" == await host.call("list", "add_and_fail", "milk")
        assert (["bread"], []) == await host.call("list", "members")


@pytest.mark.parametrize("is_late", [False, True])
async def test_any_handler_exception_fails_only_its_own_turn(node: Node, is_late: bool) -> None:
    async with running(node) as host:
        for kind, words in {
            "panic": "Panic: out of cheese",
            "exit": "SystemExit: usage: shop",
            "mute": "Mute: its message can't be shown",
        }.items():
            assert words == await host.call("echo", "panic", {"kind": kind, "is_late": is_late})
        assert ("still here", []) == await host.call("echo", "say", "still here")


async def test_a_released_actor_restarts_while_its_old_turn_hangs(node: Node) -> None:
    async with running(node) as host:
        gates["milk"] = asyncio.Event()
        stuck, _ = await host.send(("list", "add_slowly", "milk"), ("list", "members", ...))
        fresh = await host.call("list", "members", released=[ACTORS["list"]], states=[whole("list", ["eggs"])])
        assert (["eggs"], []) == fresh
        gates["milk"].set()
        assert (["bread", "milk"], [("add", "milk")]) == await host.answer(stuck)
        assert (["eggs"], []) == await host.call("list", "members")


async def test_an_assigned_state_fails_the_turn_and_leaves_nothing(node: Node) -> None:
    async with running(node) as host:
        answer = await host.call("list", "assign", "milk")
        assert "ctx.state was assigned; a state of type ORSet is changed by its methods" in answer
        assert (["bread"], []) == await host.call("list", "members")


async def test_unserializable_result_changes_nothing(node: Node) -> None:
    async with running(node) as host:
        assert "JSON form" in await host.call("list", "unprintable", "milk")
        assert (["bread"], []) == await host.call("list", "members")


async def test_wrong_argument_is_an_error_that_says_what_was_expected(node: Node) -> None:
    async with running(node) as host:
        message = "sell: argument 'amount': expected an integer, got True (bool)"
        assert message == await host.call("stock", "sell", True)


async def test_invalid_operation_raises_in_the_handler(node: Node) -> None:
    async with running(node) as host:
        assert "decrement: expected 0 or more, got -1; call increment" == await host.call("stock", "sell", -1)
        assert (9, [("decrement", 1)]) == await host.call("stock", "sell")


async def test_unknown_action_and_actor_are_told_apart_from_failures(node: Node) -> None:
    async with running(node) as host:
        assert "unknown: echo has no action 'boom'" in await host.call("echo", "boom", "x")
        assert "unknown: this host has no actor 'stranger'" == await host.call("stranger", "say", "x")


async def test_turns_of_one_actor_run_in_order_and_one_at_a_time(node: Node) -> None:
    async with running(node) as host:
        gates["milk"] = asyncio.Event()
        slow, fast = await host.send(("list", "add_slowly", "milk"), ("list", "members", ...))
        (other,) = await host.send(("stock", "sell", 1))
        assert (9, [("decrement", 1)]) == await host.answer(other)
        gates["milk"].set()
        assert (["bread", "milk"], [("add", "milk")]) == await host.answer(slow)
        assert (["bread", "milk"], []) == await host.answer(fast)


async def test_state_that_comes_during_a_turn_waits_for_its_end(node: Node) -> None:
    async with running(node) as host:
        gates["milk"] = asyncio.Event()
        (slow,) = await host.send(("list", "add_slowly", "milk"))
        (later,) = await host.send(("list", "members", ...), states=[change(["eggs"], [])])
        assert "hello" == (await host.call("echo", "say", "hello"))[0]
        gates["milk"].set()
        assert (["bread", "milk"], [("add", "milk")]) == await host.answer(slow)
        assert (["bread", "eggs", "milk"], []) == await host.answer(later)


async def test_many_turns_that_wait_run_at_once(node: Node) -> None:
    async with running(node) as host:
        gates["a"] = asyncio.Event()
        turns = []
        for _ in range(3):
            turns += await host.send(("echo", "wait", "a"), ("list", "members", ...), ("stock", "sell", 0))
        gates["a"].set()
        results = [await host.answer(turn) for turn in turns]
        assert [("a", []), (["bread"], []), (10, [])] * 3 == results


async def test_context_variables_do_not_leak_from_turn_to_turn(node: Node) -> None:
    async with running(node) as host:
        assert ("clean dirty", []) == await host.call("echo", "leak")
        assert "clean" == (await host.call("echo", "peek"))[0][0]


async def test_metadata_and_caller_reach_the_handler(node: Node) -> None:
    async with running(node) as host:
        extra = pb.TurnExtra(turn=1, metadata={"k": "v"}, caller=actor_pb2.ActorId(name="list", system="shops"))
        (result, _) = await host.call("echo", "peek", extras=[extra])
        assert [{"k": "v"}, "list", "echo", "peek", "shops"] == result[1:]


async def test_deadline_cancels_a_turn_that_waits(node: Node) -> None:
    async with running(node) as host:
        assert "the deadline passed" == await host.call("list", "deadline", "milk", timeout_ms=30)
        assert (["bread"], []) == await host.call("list", "members")


async def test_cancelled_turns_stop_whether_running_or_queued(node: Node, caplog: pytest.LogCaptureFixture) -> None:
    async with running(node) as host:
        running_turn, queued = await host.send(("list", "deadline", "milk"), ("list", "add", "eggs"))
        await host.call("echo", "say", "the first turn has started")
        await host.stream.send(pb.TurnBatch(cancelled=[running_turn, queued, 999]))
        assert "the caller stopped waiting" == await host.answer(running_turn)
        assert "before the turn started" in str(await host.answer(queued))
        assert (["bread"], []) == await host.call("list", "members")
    assert not caplog.records  # a caller that leaves is not logged as a handler failure


async def test_answers_of_a_part_go_out_together_and_before_the_next_part_is_begun(node: Node) -> None:
    async with running(node) as host:
        await host.send(*[("echo", "say", f"{number}") for number in range(200)])
        batch = await host.stream.next()
        assert TURNS_AT_ONCE == len(batch.turn)
        assert 1 == len(batch.bindings)
        assert not batch.mutations


async def test_a_batch_of_several_parts_with_turns_that_wait_is_answered_whole(node: Node) -> None:
    async with running(node) as host:
        gates["a"] = asyncio.Event()
        calls: list[tuple[str, str, Any]] = [("echo", "say", "x")] * (3 * TURNS_AT_ONCE)
        for place in (0, TURNS_AT_ONCE - 1, TURNS_AT_ONCE, 2 * TURNS_AT_ONCE + 5):
            calls[place] = ("stock", "sell", 0)
        calls[TURNS_AT_ONCE + 1] = calls[-1] = ("echo", "wait", "a")
        turns = await host.send(*calls)
        first = await host.answer(turns[0])
        gates["a"].set()
        results = [first, *[await host.answer(turn) for turn in turns[1:]]]
        expected = {"say": "x", "sell": 10, "wait": "a"}
        assert [expected[action_name] for _, action_name, _ in calls] == [result[0] for result in results]


@pytest.mark.parametrize("before", [0, 2 * TURNS_AT_ONCE])
async def test_turn_that_is_cancelled_in_its_own_batch_does_not_run(node: Node, before: int) -> None:
    # The node merges a turn and its cancellation into one batch if both were queued for the host.
    async with running(node) as host:
        calls = [*[("echo", "say", "hi")] * before, ("list", "deadline", "milk"), ("list", "members", ...)]
        *_, cancelled, following = await host.send(*calls, cancelled=[before + 1])
        assert "the caller stopped waiting before the turn started" == await host.answer(cancelled)
        assert (["bread"], []) == await host.answer(following)


async def test_actor_is_released_under_a_handle_that_has_had_no_turn(node: Node) -> None:
    # The node numbers its actors again after 61,000 names.
    async with running(node) as host:
        gates["milk"] = asyncio.Event()
        await host.send(("list", "add_slowly", "milk"))
        again = [pb.Binding(handle=ACTORS["list"], actor=actor_pb2.ActorId(system="shops", name="list"))]
        fields = {"bindings": again, "released": [ACTORS["list"]], "states": [whole("list", ["eggs"])]}
        assert (["eggs"], []) == await host.call("list", "members", **fields)


async def test_close_cancels_tasks_in_the_order_in_which_they_started():
    # The simulator runs this code, so the order must not depend on the tasks' memory addresses.
    turns = Turns(System("shop"), {}, HostCalls("127.0.0.1:1"), answered=lambda: None)
    cancelled = []

    async def wait(number):
        try:
            await asyncio.Event().wait()
        finally:
            cancelled.append(number)

    for number in range(50):
        turns.spawn(wait(number))
    await asyncio.sleep(0)
    await turns.close()
    assert list(range(50)) == cancelled

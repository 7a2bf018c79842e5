"""Changes that arrive while a watch's reader is busy are coalesced, and none is lost."""

from __future__ import annotations

import asyncio
import copy
from collections.abc import Sequence
from contextlib import aclosing
from itertools import groupby, pairwise
from typing import Any
from unittest.mock import AsyncMock, Mock

import pytest
from google.protobuf.any_pb2 import Any as AnyMessage
from hypothesis import assume, given
from hypothesis import strategies as st

from crdtmesh.sdk.client.answer_watch import watched
from crdtmesh.sdk.client.watch import MapChange, SetChange, WatchEvent, _events, _Shown, _with_tokens, watch_events
from crdtmesh.sdk.errors import NodeDraining
from crdtmesh.sdk.transport import read_coalescing
from crdtmesh.sdk.transport.read_coalescing import TAKEN_MAX, ReadCoalescer
from crdtmesh.wire import values
from crdtmesh.wire.gen.crdtmesh.v1 import state_pb2
from crdtmesh.wire.gen.spawn.actors import protocol_pb2

STOCK = state_pb2.StateKey(system="shop", key="stock", type="PNCounter")
LIST = state_pb2.StateKey(system="shop", key="list", type="ORSet")
PRICES = state_pb2.StateKey(system="shop", key="prices", type="LWWMap")

SETS = st.frozensets(st.sampled_from((1, "1", 2.0, "b")), max_size=4)
MAPS = st.dictionaries(st.sampled_from("abc"), st.integers(0, 2), max_size=3)


class Call:
    """A fake watch call that sends the given responses and then stays silent."""

    def __init__(self, responses: Sequence[Any]) -> None:
        self.responses = [*responses]

    def __aiter__(self) -> Call:
        return self

    async def __anext__(self) -> Any:
        if not self.responses:
            await asyncio.Event().wait()
        return self.responses.pop(0)

    def cancel(self) -> None:
        """Ends it."""


def stock(old: int, new: int) -> state_pb2.StateChange:
    change = state_pb2.StateChange(kind=state_pb2.StateChange.CHANGED, key=STOCK)
    values.fill_value(change.value, STOCK.type, new)
    values.fill_value(change.old_value, STOCK.type, old)
    return change


def items(old: frozenset[Any], new: frozenset[Any]) -> state_pb2.StateChange:
    change = state_pb2.StateChange(kind=state_pb2.StateChange.CHANGED, key=LIST)
    change.set.added.extend(map(values.data_from_plain, new - old))
    change.set.removed.extend(map(values.data_from_plain, old - new))
    return change


def prices(old: dict[str, int], new: dict[str, int]) -> state_pb2.StateChange:
    change = state_pb2.StateChange(kind=state_pb2.StateChange.CHANGED, key=PRICES)
    change.map.SetInParent()
    for key in {**old, **new}:
        if old.get(key) != new.get(key):
            item = change.map.keys.add(key=key)
            if key in old:
                item.old_value.CopyFrom(values.data_from_plain(old[key]))
            if key in new:
                item.new_value.CopyFrom(values.data_from_plain(new[key]))
    return change


def numbered(changes: Sequence[Sequence[state_pb2.StateChange]]) -> list[state_pb2.WatchStateResponse]:
    """Returns an empty snapshot followed by these changes, each with its index as the token."""
    first = state_pb2.WatchStateResponse(snapshot_begins=1, snapshot_complete=True, resume_token="0")
    rest = (state_pb2.WatchStateResponse(changes=each, resume_token=f"{n}") for n, each in enumerate(changes, 1))
    return [first, *rest]


async def shown(responses: Sequence[state_pb2.WatchStateResponse], *, busy_s: float) -> list[WatchEvent]:
    """Returns all events that a reader sees if it pauses for `busy_s` at the end of the snapshot."""

    async def open_call(_: object, __: object) -> Call:
        return Call(responses)

    seen = []
    async for event in watch_events(open_call, state_pb2.WatchStateRequest()):
        seen.append(event)
        if event.token == responses[-1].resume_token:
            break
        if event.kind == "complete":
            await asyncio.sleep(busy_s)
    return seen


@pytest.mark.parametrize("busy_s", [0, 0.2])
async def test_reader_that_is_a_little_behind_sees_each_change(busy_s: float) -> None:
    counts = [event.value for event in await shown(numbered([[stock(n, n + 1)] for n in range(5)]), busy_s=busy_s)]
    assert [None, None, 1, 2, 3, 4, 5] == counts


@pytest.mark.slow
async def test_slow_reader_sees_the_current_state(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(read_coalescing, "BUSY_SHARE", 100.0)  # the machine may be slow too
    changes = [[stock(n, n + 1), items(frozenset(range(n)), frozenset(range(n + 1)))] for n in range(TAKEN_MAX)]
    *_, count, listed = await shown(numbered(changes), busy_s=0.2)
    assert (0, TAKEN_MAX, True, f"0~{TAKEN_MAX}~1") == (count.old_value, count.value, count.is_lagged, count.token)
    assert (tuple(range(TAKEN_MAX)), f"{TAKEN_MAX}") == (listed.value, listed.token)
    assert SetChange(added=tuple(range(TAKEN_MAX))) == listed.change


async def test_slow_reader_of_answers_is_given_the_last_one(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(read_coalescing, "BUSY_SHARE", 100.0)
    responses = [
        protocol_pb2.InvocationResponse(value=AnyMessage(value=b"%d" % number)) for number in range(TAKEN_MAX + 1)
    ]
    channel = Mock()
    channel.unary_stream.return_value = lambda _: Call(responses)
    nodes = Mock(channel=AsyncMock(return_value=channel))
    request = protocol_pb2.InvocationRequest()
    async with aclosing(watched(nodes, request, on_open="", on_cancel="", hosts_timeout_s=0)) as answers:
        assert b"0" == (await anext(answers))[1]
        await asyncio.sleep(0.2)
        assert b"%d" % TAKEN_MAX == (await anext(answers))[1]


def test_entries_of_a_new_snapshot_do_not_resume_the_earlier_watch() -> None:
    (snapshot,) = numbered([])
    snapshot.changes.add(kind=state_pb2.StateChange.PRESENT, key=STOCK)
    assert ["", "", "0"] == [event.token for event in _with_tokens([snapshot], "earlier")]


def test_changes_before_and_after_a_snapshot_are_not_coalesced() -> None:
    before, behind = (state_pb2.WatchStateResponse(changes=[stock(0, count)]) for count in (1, 5))
    events = [(event.kind, event.value) for event in _events([before, *numbered([]), behind])]
    assert [("changed", 1), ("snapshot", None), ("complete", None), ("changed", 5)] == events


@pytest.mark.slow
@given(st.lists(st.tuples(SETS, MAPS), min_size=2, max_size=5))
def test_joined_changes_say_what_all_of_them_say(steps: list[tuple[frozenset[Any], dict[str, int]]]) -> None:
    assume(steps[0][0] != steps[-1][0] and steps[0][1] != steps[-1][1])
    pairs = list(pairwise(steps))
    messages = numbered([[items(a[0], b[0]), prices(a[1], b[1])] for a, b in pairs])
    listed, priced = list(_events(messages[1:]))
    (before, old), (after, new) = steps[0], steps[-1]
    assert isinstance(listed.change, SetChange)
    assert (after - before, before - after) == (frozenset(listed.change.added), frozenset(listed.change.removed))
    assert isinstance(priced.change, MapChange)
    assert {key: new[key] for key in new.keys() - old.keys()} == priced.change.added
    assert {key: old[key] for key in old.keys() - new.keys()} == priced.change.removed
    both = old.keys() & new.keys()
    assert {key: (old[key], new[key]) for key in both if old[key] != new[key]} == priced.change.changed


@pytest.mark.slow
@given(st.lists(st.tuples(MAPS, st.booleans()), min_size=1, max_size=6), st.integers(1, 3))
def test_values_and_tokens_are_right_across_snapshots_and_a_readers_edits(steps, merged) -> None:
    responses, stored = numbered([]), [{}]
    for number, (amounts, is_snapshot) in enumerate(steps, 1):
        stored.append({key: {"cents": cents} for key, cents in amounts.items()})
        response = state_pb2.WatchStateResponse(
            snapshot_begins=int(is_snapshot), snapshot_complete=is_snapshot, resume_token=f"{number}"
        )
        if is_snapshot:
            entry = response.changes.add(kind=state_pb2.StateChange.PRESENT, key=PRICES)
            values.fill_value(entry.value, PRICES.type, stored[-1])
        else:
            response.changes.append(prices(*stored[-2:]))
        responses.append(response)

    known, token, seen = _Shown(), "", {}
    for start in range(0, len(responses), merged):
        groups = [
            list(each) for _, each in groupby(responses[start : start + merged], lambda each: each.snapshot_begins)
        ]
        for event in (known.complete(event) for group in groups for event in _with_tokens(group, token)):
            token = event.token
            if event.kind in ("snapshot", "present"):
                assert "" == token  # any token would skip the rest of the snapshot
            if event.value is not None:
                seen = copy.deepcopy(event.value)
                for record in event.value.values():
                    record["cents"] = -1
                event.value.pop("a", None)
        assert stored[int(token)] == seen


def test_changes_that_cancel_out_produce_no_empty_change() -> None:
    steps = [(count % 2, frozenset(range(count % 2)), {"a": count % 2}) for count in range(21)]
    messages = numbered([[stock(a[0], b[0]), items(a[1], b[1]), prices(a[2], b[2])] for a, b in pairwise(steps)])

    assert [
        (0, 1, None),
        (1, 0, None),
        (None, None, SetChange(added=(0,))),
        (None, None, SetChange(removed=(0,))),
        (None, None, MapChange(changed={"a": (0, 1)})),
        (None, None, MapChange(changed={"a": (1, 0)})),
    ] == [(event.old_value, event.value, event.change) for event in _events(messages[1:])]


async def test_failure_is_delivered_after_earlier_changes() -> None:
    answers: list[int | Exception] = [1, 2, 3, NodeDraining("", outcome="not_applied"), 4]

    async def read() -> int:
        answer = answers.pop(0)
        if isinstance(answer, Exception):
            raise answer
        return answer

    messages = ReadCoalescer(read)
    assert [1] == await messages.take()
    await asyncio.sleep(0.3)
    assert [2, 3] == await messages.take()
    with pytest.raises(NodeDraining):
        await messages.take()
    assert [4] == await messages.take()
    messages.close()


async def events_after(cursor: str, responses: Sequence[Any], count: int) -> list[WatchEvent]:
    async def open_call(request: Any, _: object) -> Call:
        return Call(responses[int(request.resume_token) + 1 :])

    async with aclosing(watch_events(open_call, state_pb2.WatchStateRequest(resume_token=cursor))) as events:
        return [await anext(events) for _ in range(count)]


@pytest.mark.parametrize("batches", [1, 3, 20], ids=["one batch", "several", "merged"])
async def test_token_of_each_event_resumes_exactly_after_it(batches, monkeypatch) -> None:
    async def take_all(self: Any) -> list[Any]:
        return [await self._read() for _ in range(batches)]

    responses = numbered([[stock(n, n + 1), prices({}, {f"{n}": 1}), items(set(), {n})] for n in range(batches)])
    with monkeypatch.context() as patch:
        patch.setattr(ReadCoalescer, "take", take_all)
        events = await events_after("0", responses, 3 if batches == 20 else 3 * batches)
    for seen, event in enumerate(events, 1):
        assert events[seen:] == await events_after(event.token, responses, len(events) - seen)
        assert event.token == event.cursor


async def test_only_the_last_event_of_a_batch_or_a_snapshot_ends_an_update() -> None:
    responses = numbered([[stock(0, 1), prices({}, {"a": 1})], [stock(1, 2)]])
    page = state_pb2.WatchStateResponse(snapshot_begins=1, resume_token="page")
    page.changes.add(kind=state_pb2.StateChange.PRESENT, key=STOCK)
    responses[0].snapshot_begins = 0
    events = await shown([page, *responses], busy_s=0)
    assert ["snapshot", "present", "complete", "changed", "changed", "changed"] == [each.kind for each in events]
    assert [False, False, True, False, True, True] == [each.ends_update for each in events]


async def test_token_skips_nothing_of_a_new_snapshot() -> None:
    snapshot, batch = numbered([[stock(0, 1), prices({}, {"a": 1})]])
    [event] = await events_after("0", [snapshot, batch], 1)
    assert ["snapshot", "complete"] == [each.kind for each in await events_after(event.token, [snapshot] * 2, 2)]


def test_reader_that_edits_a_map_does_not_change_later_values() -> None:
    shown = _Shown()
    first = shown.complete(WatchEvent(kind="present", value={"milk": 1, "tea": {"cents": 500}}))
    del first.value["milk"]
    first.value["tea"]["cents"] /= 100
    second = shown.complete(WatchEvent(kind="changed", change=MapChange(added={"jam": {"cents": 300}})))
    second.value["jam"]["cents"] /= 100
    third = shown.complete(WatchEvent(kind="changed", change=MapChange(added={"egg": 2})))
    assert third.value == {"egg": 2, "jam": {"cents": 300}, "milk": 1, "tea": {"cents": 500}}


def test_reader_that_edits_an_element_does_not_keep_it_in_the_set() -> None:
    shown = _Shown()
    first = shown.complete(WatchEvent(kind="present", value=({"id": 1},)))
    first.value[0]["seen"] = True
    second = shown.complete(WatchEvent(kind="changed", change=SetChange(removed=({"id": 1},))))
    assert second.value == ()

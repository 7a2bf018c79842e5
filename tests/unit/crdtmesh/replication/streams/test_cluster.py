"""Streams under partitions, restarts and wrong clocks, on the simulated cluster."""

import asyncio
import contextlib
from datetime import timedelta

import pytest

from crdtmesh.replication.streams import layout
from crdtmesh.replication.streams.cursors import parse_cursor
from crdtmesh.sdk import CallError, CallTimeout, InvalidRequest
from crdtmesh.testing import simulated
from tests.unit.crdtmesh.replication.streams.farm import Reading, append, at, follow, idle, restarted, stored

# The node is under test here, so no handler runs.
pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore:no handler or program ran")]


@simulated(idle, seeds=1)
async def test_read_selects_by_key_and_time_and_keeps_the_order_of_equal_times(cluster):
    soil, start = at(cluster, "n1"), cluster.now
    for number in range(40):
        await soil.append(Reading(number), key=f"s{number % 2}", at=start + timedelta(seconds=number // 4))
    since, until = start + timedelta(seconds=2), start + timedelta(seconds=4)
    assert await stored(soil, key="s1", since=since, until=until) == [9, 11, 13, 15]
    assert await stored(soil, key="s0", last=2) == [36, 38]
    _, cursor, _ = await follow(soil, "now")
    await append(soil, [40])
    assert (await follow(soil, cursor))[0] == [40]


@pytest.mark.long
@simulated(idle, seeds=1)
async def test_follower_gets_late_records_at_another_node(cluster):
    cluster.partition("n3")
    await append(at(cluster, "n3"), range(1100))  # more than one block
    await cluster.advance("1h")
    await append(at(cluster, "n1"), range(2000, 2010))
    early, cursor, _ = await follow(at(cluster, "n1"))
    cluster.heal()
    late, cursor, missing = await follow(at(cluster, "n2"), cursor, 60)
    assert (early, late, missing) == (list(range(2000, 2010)), list(range(1100)), 0)
    assert len(cursor) < 200


@simulated(idle, seeds=1)
async def test_cursor_repeats_nothing_at_a_node_that_is_behind(cluster):
    soil = at(cluster, "n1")
    await append(soil, range(5))
    await cluster.advance(5)
    cluster.partition("n3")
    await append(soil, range(5, 10))
    _, cursor, _ = await follow(soil)
    behind, cursor, _ = await follow(at(cluster, "n3"), cursor)
    await append(soil, range(10, 15))
    cluster.heal()
    assert (behind, (await follow(at(cluster, "n3"), cursor, 60))[0]) == ([], list(range(10, 15)))


@simulated(idle, seeds=1)
async def test_retry_after_a_crash_appends_once(cluster):
    await at(cluster, "n1").append(Reading(1), operation_id="poll-1")
    cluster.crash("n1")
    await cluster.recover()
    await cluster.advance(10)
    for node in ("n1", "n2"):
        await at(cluster, node).append(Reading(1), operation_id="poll-1")
    await cluster.advance(10)
    assert await stored(at(cluster, "n3")) == [1]


@pytest.mark.long
@simulated(idle, seeds=1)
async def test_slow_clock_loses_nothing(cluster):
    """A gateway without a battery has been off for three days, and starts without a network."""
    cluster.stop("n3")
    await cluster.advance("3d")
    cluster.skew("n3", "-3d")
    cluster.partition("n3")
    cluster.restart("n3")
    await cluster.advance("1m")
    await append(at(cluster, "n3", retention="2d"), range(10))
    cluster.heal()
    await cluster.advance("1m")
    assert (await follow(at(cluster, "n1")))[0] == list(range(10))


@pytest.mark.long
@simulated(idle, seeds=1)
async def test_fast_clock_deletes_nothing(cluster):
    await append(at(cluster, "n1", retention="5d"), range(10))
    await cluster.advance("1m")
    cluster.partition("n3")
    cluster.skew("n3", "40d")
    await cluster.advance("26h")
    offline = await stored(at(cluster, "n3"))
    await cluster.recover()
    await cluster.advance("1m")
    assert (len(offline), len(await stored(at(cluster, "n1")))) == (10, 10), (offline, await stored(at(cluster, "n1")))


@pytest.mark.long
@simulated(idle, seeds=1)
async def test_retention_counts_from_the_return_of_an_absent_node(cluster):
    """Old records do not return with the node. Its own records count from their arrival."""
    soil = at(cluster, "n1", retention="2h")
    await append(soil, [0])
    _, cursor, _ = await follow(soil)
    await append(soil, range(1, 10))
    await cluster.advance("1m")
    cluster.partition("n3")
    await append(at(cluster, "n3", retention="2h"), range(100, 110))
    await cluster.advance("4h")
    await append(soil, [10])
    cluster.heal()
    await cluster.advance("1m")
    for node in cluster.names:
        assert (found := await stored(at(cluster, node))) == [10, *range(100, 110)], found
    numbers, _, missing = await follow(soil, cursor)
    assert (sorted(numbers), missing) == ([10, *range(100, 110)], 9)
    await cluster.advance("3h")
    assert await stored(soil) == []


@pytest.mark.long
@simulated(idle, seeds=1)
async def test_removed_end_and_removed_run_are_reported(cluster):
    await append(at(cluster, "n1", retention="2h"), [0])
    gateway = at(cluster, "n3", retention="2h")
    await append(gateway, [1])
    _, cursor, _ = await follow(at(cluster, "n1"))
    await append(gateway, range(2, 5))
    await append(await restarted(cluster, "n3", retention="2h"), range(5, 10))
    await cluster.advance("4h")
    numbers, cursor, missing = await follow(at(cluster, "n2"), cursor)
    assert (numbers, missing) == ([], 8), missing
    assert (await follow(at(cluster, "n1"), cursor))[2] == (await follow(at(cluster, "n1")))[2] == 0


@pytest.mark.long
@simulated(idle, seeds=1)
async def test_short_retention_of_one_writer_spares_the_others(cluster):
    await append(at(cluster, "n1", retention="30d"), range(10))
    await append(at(cluster, "n3", retention="1h"), [10])
    await cluster.advance("3h")
    assert (found := await stored(at(cluster, "n2"))) == list(range(10)), found


@simulated(idle, seeds=1, count=1)
async def test_corrected_clock_of_a_single_node_removes_nothing(cluster):
    cluster.skew("n1", "-400d")

    async def program():
        soil = at(cluster, "n1", retention="1d")
        await append(soil, range(10))
        await cluster.advance("3h")
        cluster.skew("n1", 0)
        await cluster.advance("3h")
        return await stored(soil)

    assert (found := await cluster.run("gateway", program, on="n1")) == list(range(10)), found


@pytest.mark.long
@simulated(idle, seeds=1)
async def test_order_holds_across_restarts(cluster):
    for number in range(8):
        await append(await restarted(cluster, "n3"), [number])
    assert (found := (await follow(at(cluster, "n1")))[0]) == list(range(8)), found


@pytest.mark.long
@simulated(idle, seeds=1)
async def test_trimmed_records_do_not_return_with_a_sealed_block(cluster):
    gateway = at(cluster, "n3")
    await append(gateway, range(1000))
    _, cursor, _ = await follow(at(cluster, "n1"))
    cluster.partition("n3")
    await at(cluster, "n1").trim(all=True)
    await append(gateway, range(1000, 1030))
    cluster.heal()
    await cluster.advance("1m")
    assert (found := await stored(at(cluster, "n2"))) == list(range(1000, 1030)), len(found)
    assert (await follow(at(cluster, "n2"), cursor))[::2] == (list(range(1000, 1030)), 0)


@simulated(idle, seeds=1, count=2)
async def test_one_of_two_nodes_keeps_its_records_and_can_trim(cluster):
    cluster.stop("n2")
    soil = at(cluster, "n1", retention="12h")
    await append(soil, range(5))
    _, cursor, _ = await follow(soil)
    await append(soil, range(5, 10))
    await cluster.advance("14h")
    await append(soil, [10])
    assert await stored(soil) == list(range(11))
    await soil.trim(before=cluster.now - timedelta(hours=12))
    assert (await follow(soil, cursor))[::2] == ([10], 5)


@pytest.mark.long
@simulated(idle, seeds=1)
async def test_cursors_shrink_after_a_month_and_nothing_returns(cluster):
    gateway = at(cluster, "n3")
    await append(gateway, range(100, 105))
    await cluster.advance(5)
    cluster.partition("n3")
    await at(cluster, "n1").trim(all=True)
    await append(gateway, [105])
    await cluster.advance("61m")
    await append(gateway, [106])  # it seals a block with trimmed records
    await cluster.recover()
    await append(at(cluster, "n1", retention="12h"), [0])
    _, old, _ = await follow(at(cluster, "n1"))
    for number in range(1, 31):
        await append(await restarted(cluster, "n3", retention="12h"), [number])
    _, cursor, _ = await follow(at(cluster, "n1"), old)
    assert len(cursor) < 1300, len(cursor)
    for days in (20, 13):
        await cluster.advance(f"{days}d")
        await append(at(cluster, "n1"), [days])
        numbers, cursor, missing = await follow(at(cluster, "n1"), cursor)
        assert (numbers, missing) == ([days], 0)
    assert len(cursor) < 250, cursor
    assert await stored(gateway) == [13, 20, 105, 106]
    with pytest.raises(InvalidRequest, match="too old"):
        await follow(at(cluster, "n1"), old)


@pytest.fixture
def short_marks(monkeypatch):
    """Lets ten hours stand for the month for which a mark stays."""
    monkeypatch.setattr(layout, "MARK_MS", 10 * layout.HOUR_MS)
    monkeypatch.setattr(layout, "SPREAD_MS", 2 * layout.HOUR_MS)


@pytest.mark.long
@pytest.mark.stand_in
@pytest.mark.usefixtures("short_marks")
@simulated(idle, seeds=1)
async def test_marks_wait_for_an_absent_member_so_that_its_trim_is_not_counted_again(cluster):
    soil = at(cluster, "n1")
    await append(soil, range(5))
    _, cursor, _ = await follow(soil)
    cluster.partition("n3")
    await soil.trim(all=True)

    async def follow_for(hours):
        nonlocal cursor
        for _ in range(hours // 4):
            await cluster.advance("4h")
            numbers, cursor, missing = await follow(soil, cursor, 1)
            assert ([], 0) == (numbers, missing)

    await follow_for(16)
    assert 5 == await at(cluster, "n3").trim(all=True)
    cluster.heal()
    await follow_for(20)
    assert {} == parse_cursor(layout.head_key("farm", "soil"), cursor).done


@pytest.mark.long
@simulated(idle, seeds=2, thorough=True)
async def test_follower_gets_each_record_once_under_faults(cluster):
    """Each acknowledged record arrives once, and each writer's records arrive in order."""
    acknowledged, seen, cursor = [], [], ""

    async def write(node, numbers):
        soil = at(cluster, node)
        for number in numbers:
            with contextlib.suppress(CallError):
                await soil.append(Reading(number))
                acknowledged.append(number)
            await asyncio.sleep(0.5)

    async def read(node, seconds):
        nonlocal cursor
        with contextlib.suppress(TimeoutError, CallError):
            async with asyncio.timeout(seconds):
                async for batch in at(cluster, node).follow(cursor):
                    seen.extend(batch.records)
                    cursor = batch.cursor

    async with cluster.faults("crash", "stop", "partition", "pause", "disconnect", "skew"):
        writers = asyncio.gather(*(write(node, range(n * 100, n * 100 + 50)) for n, node in enumerate(cluster.names)))
        for node in cluster.names * 3:
            await read(node, 3)
        await writers
    await read("n2", 60)
    numbers = [record.value.number for record in seen]
    assert len(numbers) == len(set(numbers))
    assert set(acknowledged) <= set(numbers)
    for writer in {record.id.rpartition("/")[0] for record in seen}:
        own = [record.value.number for record in seen if record.id.startswith(writer)]
        assert own == sorted(own)


@simulated(idle, seeds=1)
async def test_append_at_a_majority_has_an_unknown_outcome_in_a_partition(cluster):
    soil = at(cluster, "n3", write="majority", timeout=3)
    assert await soil.append(Reading(1))
    assert 1 == await soil.trim(all=True)
    cluster.partition("n3")
    for _ in range(2):  # the retry must not succeed either
        with pytest.raises(CallTimeout) as failed:
            await soil.append(Reading(2), operation_id="poll-2")
        assert "unknown" == failed.value.outcome
    await cluster.recover()
    assert not await soil.append(Reading(2), operation_id="poll-2")
    cluster.crash("n3")
    await cluster.advance(10)
    assert [2] == await stored(at(cluster, "n1"))


@pytest.mark.long
@simulated(idle, seeds=1)
async def test_open_follower_resumes_after_a_restart_of_its_node(cluster):
    following = asyncio.create_task(follow(at(cluster, "n2"), seconds=120))
    await append(at(cluster, "n1"), range(3))
    await cluster.advance(1)
    cluster.stop("n2")
    await cluster.advance(30)
    await append(at(cluster, "n1"), range(3, 6))
    await cluster.recover()
    assert list(range(6)) == (await following)[0]

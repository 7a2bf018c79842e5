"""The pacing of named readers that connect together."""

import asyncio

from crdtmesh.edge.grpc_api.actors import reader_starts
from crdtmesh.edge.grpc_api.actors.reader_starts import GROUP_SIZE, ReaderStarts


async def arrive(starts, count):
    readers = [asyncio.create_task(starts.admit(f"topic{number}")) for number in range(count)]
    await asyncio.sleep(0)
    return readers


async def started_after_a_pause(starts, readers):
    starts._next_group()
    await asyncio.sleep(0)
    return sum(reader.done() for reader in readers)


async def test_burst_starts_in_groups_once_it_has_arrived():
    starts = ReaderStarts()
    readers = await arrive(starts, 3 * GROUP_SIZE)

    for groups in (1, 2, 3):
        assert groups * GROUP_SIZE == await started_after_a_pause(starts, readers)


async def test_reader_that_has_waited_too_long_starts_although_others_keep_arriving(monkeypatch):
    monkeypatch.setattr(reader_starts, "WAIT_S_MAX", 0)
    starts = ReaderStarts()
    readers = await arrive(starts, 3 * GROUP_SIZE)

    assert len(readers) == await started_after_a_pause(starts, readers)


async def test_steady_arrivals_after_a_burst_start_at_the_next_pause():
    starts = ReaderStarts()
    await started_after_a_pause(starts, await arrive(starts, GROUP_SIZE + 10))

    for _ in range(3):
        assert 10 == await started_after_a_pause(starts, await arrive(starts, 10))


async def test_publication_first_starts_the_readers_of_its_topic():
    starts = ReaderStarts()
    *_, other, reader = await arrive(starts, GROUP_SIZE + 2)

    await starts.admit_readers_of(f"topic{GROUP_SIZE + 1}")

    assert reader.done()
    assert not other.done()
    other.cancel()

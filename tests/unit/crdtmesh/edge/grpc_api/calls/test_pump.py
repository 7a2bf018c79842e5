import asyncio
import weakref
from collections.abc import Iterable

from crdtmesh.edge.grpc_api.calls.pump import QUEUED_BYTES_MAX, Pump
from tests.waits import HANG_S


class Stream:
    """A stream whose reader takes one message for each `release`."""

    def __init__(self) -> None:
        self.written: list[str] = []
        self._permits = asyncio.Semaphore(0)

    def release(self, count: int = 1) -> None:
        for _ in range(count):
            self._permits.release()

    async def write(self, message: str) -> None:
        await self._permits.acquire()
        self.written.append(message)


def _joined(items: list[str]) -> Iterable[str]:
    yield "+".join(items)


async def _settle() -> None:
    """Lets every task that can run do so."""
    for _ in range(10):
        await asyncio.sleep(0)


async def test_data_queued_during_a_write_forms_the_next_message() -> None:
    stream = Stream()
    pump = Pump(stream.write, _joined)
    running = asyncio.create_task(pump.run())
    pump.put("a", 1)
    await _settle()
    for item in "bcd":
        pump.put(item, 1)
    await _settle()
    stream.release(2)
    await _settle()

    assert ["a", "b+c+d"] == stream.written
    running.cancel()


async def test_slow_reader_applies_backpressure_until_it_catches_up() -> None:
    stream = Stream()
    pump = Pump(stream.write, _joined)
    running = asyncio.create_task(pump.run())
    pump.put("first", 1)
    await _settle()
    pump.put("large", QUEUED_BYTES_MAX + 1)
    waiting = asyncio.create_task(pump.room())
    await _settle()
    assert not waiting.done()

    stream.release(2)
    await _settle()

    assert ["first", "large"] == stream.written
    assert waiting.done()
    running.cancel()


async def test_pump_accepts_data_up_to_its_limit() -> None:
    pump = Pump(Stream().write, _joined)
    pump.put("as much as may be queued", QUEUED_BYTES_MAX)

    await asyncio.wait_for(pump.room(), HANG_S)


async def test_the_end_comes_after_what_is_queued() -> None:
    stream = Stream()
    pump = Pump(stream.write, _joined)
    running = asyncio.create_task(pump.run())
    pump.put("last", 1)
    pump.end()
    await _settle()
    assert not running.done()

    stream.release()
    await asyncio.wait_for(running, HANG_S)

    assert ["last"] == stream.written


async def test_an_idle_pump_ends_at_once() -> None:
    pump = Pump(Stream().write, _joined)
    running = asyncio.create_task(pump.run())
    await _settle()
    pump.end()

    await asyncio.wait_for(running, HANG_S)


async def test_ended_stream_frees_its_queued_data() -> None:
    pump: Pump[set[str]] = Pump(Stream().write, lambda items: ["message"])
    running = asyncio.create_task(pump.run())
    pump.put({"is being written"}, 1)
    await _settle()
    owed = {"waits"}
    kept = weakref.ref(owed)
    pump.put(owed, 1)
    del owed
    running.cancel()
    await _settle()

    assert kept() is None

"""One method definition serves both the async and the synchronous API."""

from __future__ import annotations

from collections.abc import AsyncGenerator, Coroutine
from typing import Any, TypeVar, assert_type

from crdtmesh.sdk.modes import Awaited, Blocking, OfBoth, method, stream

R = TypeVar("R")
Mode = TypeVar("Mode")


class Counting(OfBoth[Mode]):
    def __init__(self, run: Any = None) -> None:
        self._run = run
        self.closed = 0

    @method
    async def double(self, number: int, *, plus: int = 0) -> int:
        """Twice as much."""
        return 2 * number + plus

    @stream
    async def up_to(self, end: int) -> AsyncGenerator[int]:
        """Numbers."""
        try:
            for number in range(end):
                yield number
        finally:
            self.closed += 1


def run(call: Coroutine[Any, Any, R]) -> R:
    try:
        call.send(None)
    except StopIteration as end:
        return end.value
    raise AssertionError("nothing here waits")


async def test_methods_are_awaited() -> None:
    counting: Counting[Awaited] = Counting()
    assert 7 == assert_type(await counting.double(3, plus=1), int)
    assert [0, 1] == [number async for number in counting.up_to(2)]


def test_methods_of_a_script_return_and_its_streams_are_iterators() -> None:
    counting: Counting[Blocking] = Counting(run)
    assert 7 == assert_type(counting.double(3, plus=1), int)
    assert [0, 1] == list(counting.up_to(2))
    assert ("double", "Twice as much.") == (counting.double.__name__, counting.double.__doc__)


def test_a_stream_that_is_left_is_closed_where_it_runs() -> None:
    counting: Counting[Blocking] = Counting(run)
    numbers = counting.up_to(5)
    assert 0 == next(numbers)
    numbers.close()
    assert 1 == counting.closed

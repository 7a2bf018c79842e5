"""A stream keeps its heads as bytes, and only those in constant use stay parsed."""

import tracemalloc

import pytest

from crdtmesh.edge.grpc_api.server import heads as module
from crdtmesh.edge.grpc_api.server.heads import NO_HEAD, Heads
from crdtmesh.wire.columns import MalformedBatch
from crdtmesh.wire.gen.crdtmesh.v1.shortcuts_pb2 import Head


@pytest.fixture
def parsed():
    return []


@pytest.fixture
async def heads(parsed):
    made = Heads(lambda method, request: parsed.append(request))
    for handle, request in enumerate((b"milk", b"tea", b"jam"), 1):
        made.bind(Head(handle=handle, method="/get", request=request))
    yield made
    made.close()


def end_period(heads):
    heads._period.cancel()
    heads._end_period()


async def test_head_stays_parsed_from_its_second_use(heads, parsed):
    heads.of([1, 2, 1, 1, 1])
    assert [b"milk", b"tea", b"milk"] == parsed
    assert [1] == list(heads._parsed)


async def test_head_in_use_outlasts_periods_and_an_unused_head_is_freed(heads, parsed):
    heads.of([1, 1, 2, 2])
    parsed.clear()
    for _ in range(2):
        end_period(heads)
        heads.of([1])
    assert [] == parsed
    assert [1] == [*heads._parsed, *heads._older]
    for _ in range(2):
        end_period(heads)
    assert [] == [*heads._parsed, *heads._older]
    assert heads._period is None


@pytest.mark.parametrize("periods", [0, 1])
async def test_handle_that_is_bound_again_gives_the_new_head(heads, periods):
    heads.of([1, 1])
    for _ in range(periods):
        end_period(heads)
    heads.bind(Head(handle=1, method="/put", request=b"salt"))
    assert [("/put", b"salt", None)] == heads.of([1])


async def test_heads_above_the_limit_are_served_without_staying_parsed(heads, monkeypatch):
    monkeypatch.setattr(module, "PARSED_MAX", 2)
    assert [b"milk", b"tea", b"jam"] * 3 == [head.request for head in heads.of([1, 2, 3] * 3)]
    assert 2 == len(heads._parsed)


@pytest.mark.parametrize("handle", [5, 10, 2**32 - 1])
async def test_handle_that_is_not_bound_is_refused(heads, handle):
    heads.bind(Head(handle=9, method="/get"))
    assert [NO_HEAD] == heads.of([0])
    with pytest.raises(MalformedBatch, match=f"head handle {handle} is not bound"):
        heads.of([handle])


async def test_bound_head_takes_about_100_bytes(heads):
    tracemalloc.start()
    try:
        for handle in range(1, 2_001):
            heads.bind(Head(handle=handle, method="/crdtmesh.v1.State/Update", request=b"%040d" % handle))
        used_bytes, _ = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert used_bytes < 2_000 * 110

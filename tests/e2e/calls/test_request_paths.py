"""The SDK returns the same results and errors through plain gRPC, the multiplexed stream and the fast path.

A client changes its path by itself after a few calls, and the simulator uses only the first path.
"""

import asyncio
from functools import partial

import grpc.aio

from crdtmesh.crdts import Operation
from crdtmesh.sdk import CallError
from crdtmesh.sdk.state import StateClient
from crdtmesh.sdk.transport import unary

INCREMENT = Operation("increment", (2,))
DECREMENT = Operation("decrement", (5,))


def requests(state):
    """Returns requests by their description. They cover each method and each kind of failure."""
    update = partial(state.update, "shop")
    return {
        "update": partial(update, "visits", "PNCounter", INCREMENT),
        "update with an id": partial(update, "visits", "PNCounter", INCREMENT, operation_id="1"),
        "retry": partial(update, "visits", "PNCounter", INCREMENT, operation_id="1"),
        "read": partial(state.get, "shop", "visits", "PNCounter"),
        "read of a missing key": partial(state.get, "shop", "missing", "PNCounter"),
        "delete": partial(state.delete, "shop", "visits", "PNCounter"),
        "delete of a missing key": partial(state.delete, "shop", "missing", "PNCounter"),
        "sold out": partial(update, "stock", "BoundedCounter", DECREMENT),
        "operation of another type": partial(update, "tags", "ORSet", INCREMENT),
        "type that cannot expire": partial(update, "seen", "GSet", Operation("add", (1,)), ttl=5),
        "key too long": partial(update, "k" * 10_000, "PNCounter", INCREMENT),
        "empty key": partial(update, "", "PNCounter", INCREMENT),
        "reserved system": partial(state.update, "_mesh", "visits", "PNCounter", INCREMENT),
        "update without a majority": partial(update, "sum", "PNCounter", INCREMENT, write="majority", timeout=1),
        "swap without a majority": partial(state.swap, "shop", "leader", "a", timeout=1),
    }


async def outcomes_through(path, nodes):
    node = await nodes.start(path, "--expected-nodes", "3")
    async with grpc.aio.insecure_channel(node.grpc) as channel:
        calls = unary.UnaryCalls(channel)
        if path != "grpc":
            await calls._open()
            calls._stream._takes_columns = path == "fast"

        async def call(method, request, timeout_s=None, *, metadata=()):
            return await calls.call(method, request, timeout_s=timeout_s or 30, metadata=metadata)

        outcomes = {name: await outcome_of(request) for name, request in requests(StateClient(call)).items()}
        calls.close()
    return outcomes


async def outcome_of(request):
    try:
        result = await request()
    except CallError as error:
        # The message of a timeout depends on whether the client or the node noticed it first.
        details = "" if error.code == "timeout" else f"{error.outcome}: {error}"
        return f"{type(error).__name__} {error.code} {details}"
    return getattr(result, "value", result)


async def test_all_paths_give_the_same_results_and_errors(nodes, monkeypatch):
    monkeypatch.setattr(unary, "STREAMED_FROM", -1)  # no client changes its path

    plain, multiplexed, fast = await asyncio.gather(
        *(outcomes_through(path, nodes) for path in ("grpc", "multiplexed", "fast"))
    )

    assert plain == multiplexed
    assert plain == fast
    assert 4 == plain["read"]
    assert "invalid_operation not_applied" in plain["sold out"]

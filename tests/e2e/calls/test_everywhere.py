"""Calling an actor on every node that hosts it, or on one named node."""

from __future__ import annotations

import json
import signal

import pytest

from crdtmesh.sdk import CallError, Client
from crdtmesh.sdk.errors import InvalidRequest, NoHost
from tests.e2e.cli import crdtmesh, eventually
from tests.e2e.conftest import Nodes, hosted, linked
from tests.e2e.watch import member_states


async def test_call_to_all_nodes_returns_an_error_for_a_stalled_node(nodes: Nodes) -> None:
    first = await nodes.start("a", actors=True)
    mesh = [first, *[await nodes.start(name, join=first, actors=True) for name in "bc"]]
    assert await eventually(lambda: linked(mesh))
    assert await eventually(lambda: hosted(mesh))
    async with Client(first.grpc) as client:

        async def all_are_known() -> bool:
            return 3 == len(await client.everywhere("test", "echo", "echo", "x"))

        assert await eventually(all_are_known)
        assert {"a": "hi", "b": "hi", "c": "hi"} == await client.everywhere("test", "echo", "echo", "hi")
        assert "hi" == await client.actor("test", "echo", node="c").echo("hi")
        with pytest.raises(NoHost, match="node 'hall' has no host"):
            await client.invoke("test", "echo", "echo", "hi", node="hall")
        with pytest.raises(InvalidRequest, match="lives at one place"):
            await client.invoke("test", "cart", "show", node="b")

        ran = await crdtmesh(
            "invoke", "test/echo", "echo", "hi", "--everywhere", "--format", "json", endpoint=first.grpc
        )
        assert {"answers": {"a": "hi", "b": "hi", "c": "hi"}, "errors": {}} == json.loads(ran.out)

        mesh[2].signal(signal.SIGSTOP)
        answers = await client.everywhere("test", "echo", "echo", "hi", timeout=2)
        assert ("hi", "hi") == (answers["a"], answers["b"])
        assert isinstance(answers["c"], CallError)

        async def is_given_up() -> bool:
            return {"a": "alive", "b": "alive", "c": "dead"} == await member_states(first)

        assert await eventually(is_given_up, timeout_s=30)
        answers = await client.everywhere("test", "echo", "echo", "hi", timeout=2)
        assert ("hi", "hi", NoHost) == (answers["a"], answers["b"], type(answers["c"]))

"""A node of version 0.2.0 acknowledges durable work without confirming its consistency level."""

import asyncio

import pytest
from click.testing import CliRunner

from crdtmesh.cli.actors import publish, submit
from crdtmesh.sdk import Client
from crdtmesh.sdk.errors import CallError


@pytest.mark.parametrize("method", ["send", "submit", "publish"])
async def test_ignored_level_is_an_error_that_names_the_version(node, method):
    async with Client(node.address) as client:
        store = getattr(client, method)
        await store("s", "a", "x", write="local")
        with pytest.raises(CallError, match=r"version 0\.3\.0") as caught:
            await store("s", "a", "x", write="majority")
    assert "unknown" == caught.value.outcome
    assert 2 == len(node.unary)


@pytest.mark.parametrize("command", [submit.command, publish.command])
async def test_command_fails_if_the_node_ignores_its_level(node, command):
    arguments = ["s/a", "x", "--write", "majority", "--endpoint", node.address]
    result = await asyncio.to_thread(CliRunner().invoke, command, arguments)
    assert 0 != result.exit_code
    assert "write='majority' needs a node of version 0.3.0" in f"{result.output}{result.exception}"

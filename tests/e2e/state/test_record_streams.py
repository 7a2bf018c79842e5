"""Streams on real nodes: the commands, HTTP, the blocking client, backups and lost disks."""

import asyncio
import contextlib
import json
import shutil
import signal
import sys

import aiohttp
import pytest

from crdtmesh.sdk import Client, Forbidden, Record, sync
from tests.e2e.cli import crdtmesh
from tests.e2e.conftest import Nodes
from tests.e2e.security.endpoints_helpers import Guarded
from tests.waits import HANG_S


@pytest.fixture(scope="module")
async def node(tmp_path_factory):
    nodes = Nodes(tmp_path_factory.mktemp("streams"))
    try:
        yield await nodes.start("a")
    finally:
        await nodes.kill()


async def appending(node, name, *options):
    """Starts `stream append` for its standard input."""
    command = (sys.executable, "-m", "crdtmesh", "stream", "append", name, "-", *options, "--endpoint", node.grpc)
    pipe = asyncio.subprocess.PIPE
    return await asyncio.create_subprocess_exec(*command, stdin=pipe, stdout=pipe, stderr=pipe)


async def test_commands_append_read_and_trim(node):
    async def stream(*arguments):
        return await crdtmesh("stream", *arguments, endpoint=node.grpc)

    await stream("append", "farm/soil", "-4", "--key", "north", "--at", "2030-01-01T00:00Z")
    await stream("append", "farm/soil", "=1+1", "--at", "2030-01-02T00:00Z", "--operation-id", "x")
    again = await stream("append", "farm/soil", "=1+1", "--operation-id", "x")
    _, first, second = (await stream("read", "farm/soil", "--format", "csv")).out.splitlines()

    assert "appended 0; 1 had a known operation id\n" == again.out
    assert first.startswith("2030-01-01T00:00:00.000Z,north,-4,a,")
    assert second.startswith("2030-01-02T00:00:00.000Z,,'=1+1,a,")
    assert "--before TIME or --all" in (await stream("trim", "farm/soil")).err
    assert "removed 1\n" == (await stream("trim", "farm/soil", "--before", "2030-01-01T12:00Z")).out
    assert "=1+1" == (await stream("read", "farm/soil", "--format", "jsonl")).json()["value"]
    assert "removed 1\n" == (await stream("trim", "farm/soil", "--after", "2030-01-01T12:00Z")).out


async def test_standard_input_is_checked_before_anything_is_appended(node):
    async def append(text):
        process = await appending(node, "farm/lines", "--records")
        return b"".join(await process.communicate(text.encode())).decode()

    assert "line 3: at: expected a time with a zone" in await append('{"value": 1}\n\n{"value": 2, "at": "2030-01-01"}')
    assert "line 1: expected one JSON value on each line" in await append('[\n{"value": 1}\n]')
    assert "appended 2\n" == await append('\ufeff{"value": 1}\r\n\r\n{"value": 2, "key": "k"}\r\n')
    assert 2 == len((await crdtmesh("stream", "read", "farm/lines", endpoint=node.grpc)).out.splitlines())


async def test_interrupted_append_names_exactly_the_lines_that_were_appended(node):
    process = await appending(node, "farm/long")
    ending = asyncio.create_task(process.communicate(f'"{"x" * 5_000}"\n\n'.encode() * 4_000))
    async with Client(node.grpc, timeout=HANG_S) as client:
        long = client.stream("farm", "long")
        async for batch in long.follow():
            if batch.records:
                break
        process.send_signal(signal.SIGINT)
        _, errors = await ending
        last_line = 2 * await long.trim(all=True) - 1

    assert 130 == process.returncode
    assert f"lines 1 to {last_line} were appended; to append the rest" in errors.decode()


async def test_roles_tickets_and_policies_guard_streams(nodes, monkeypatch):
    guarded, tokens = Guarded(nodes), {}
    for role in ("reader", "client"):
        tokens[role] = (await guarded.admin("tokens", "issue", role, "--role", role)).json()["token"]
    await guarded.start()
    monkeypatch.setenv("CRDTMESH_AUTHORITY", str(guarded.folder / "authority.pem"))

    async def allowed(role, system):
        """Returns the uses that gRPC allows, after checking that HTTP allows the same."""
        monkeypatch.setenv("CRDTMESH_TOKEN", tokens[role])
        found = []
        for name, verb, path, use in (
            ("read", "GET", "", lambda soil: anext(soil.read(), None)),
            ("follow", "POST", "/follow", lambda soil: anext(soil.follow())),
            ("append", "POST", "", lambda soil: soil.append(1)),
            ("trim", "DELETE", "?all=true", lambda soil: soil.trim(all=True)),
        ):
            body = b'{"records": []}' if name == "append" else b""
            header = f"Content-Type: application/json\r\nContent-Length: {len(body)}\r\n"
            url = f"/mesh/v1/streams/{system}/soil{path}"
            reader, writer = await guarded.request(url, method=verb, header=header, token=tokens[role])
            writer.write(body)
            status = (await reader.readline()).split()[1]
            writer.close()
            if status == b"200":
                found.append(name)
            else:
                assert b"403" == status
            with contextlib.nullcontext() if name in found else pytest.raises(Forbidden):
                async with Client(guarded.endpoint, timeout=HANG_S) as caller:
                    await use(caller.stream(system, "soil"))
        return found

    assert ["read", "follow"] == await allowed("reader", "farm")
    assert ["read", "follow", "append", "trim"] == await allowed("client", "farm")
    async with Client(guarded.endpoint, timeout=HANG_S) as client:
        tokens["ticket"] = await client.ticket("farm/*", read=True, write=True)
        batches = client.stream("farm", "soil").follow()
        await anext(batches)
        (guarded.folder / "policies").mkdir()
        (guarded.folder / "policies/farm.policy").write_text("type: deny\ncallers: client/*\ntarget_systems: farm")
        with pytest.raises(Forbidden):
            await anext(batches)
    assert [] == await allowed("client", "farm")
    assert [] == await allowed("ticket", "farm")
    assert 4 == len(await allowed("client", "shop"))


async def test_http_appends_reads_follows_and_trims(node):
    url = f"http://{node.http}/mesh/v1/streams/farm/air"
    records = [{"value": {"celsius": 12.5}, "key": "north", "at": "2030-01-01T00:00:00.000Z"}, {"value": None}]
    async with aiohttp.ClientSession() as http:

        async def ask(verb, path="", **options):
            async with http.request(verb, url + path, **options) as response:
                return response.status, await response.json()

        for is_new in (True, False):
            reply = await ask("POST", json={"records": records, "retention": 3600}, headers={"Idempotency-Key": "1"})
            assert (200, {"is_appended": is_new}) == reply
        _, page = await ask("GET", params={"key": "north", "since": "2030-01-01T00:00Z"})
        assert [records[0].items() <= each.items() for each in page["records"]] == [True]
        for body in ({"records": [1]}, {"records": [{"value": 1, "at": 5}]}, None):
            assert 400 == (await ask("POST", json=body or []))[0]
        for retention in ([], True):
            assert 400 == (await ask("POST", json={"records": [], "retention": retention}))[0]
        assert 400 == (await ask("POST", "/follow", json={"cursor": "damaged"}))[0]
        async with http.post(f"{url}/follow", json={"cursor": "now"}) as events:
            await events.content.readuntil(b"\n\n")
            await ask("POST", json={"records": [{"value": 3}]})
            batch = json.loads((await events.content.readuntil(b"\n\n")).removeprefix(b"data: "))
        assert [3] == [each["value"] for each in batch["records"]]
        for query in ({}, {"all": "false"}, {"all": "true", "after": "2030-01-01T00:00Z"}):
            assert 400 == (await ask("DELETE", params=query))[0]
        assert (200, {"removed": 1}) == await ask("DELETE", params={"after": "2029-12-31T00:00Z"})
        assert (200, {"removed": 2}) == await ask("DELETE", params={"all": "true"})


async def test_blocking_client_appends_reads_and_follows(node):
    def program():
        with sync.Client(node.grpc, timeout=HANG_S) as client:
            rain = client.stream("farm", "rain")
            assert rain.append_many([Record(1), Record(2)])
            assert [2] == [record.value for record in rain.read(last=1)]
            assert [1, 2] == [record.value for record in next(rain.follow()).records]
            assert 2 == rain.trim(all=True)

    await asyncio.to_thread(program)


async def test_follower_gets_each_record_once_beside_a_kill_a_restore_and_a_lost_disk(nodes):
    office = await nodes.start("office")
    gateway = await nodes.start("gateway", "--votes", "false", join=office)
    backup, data = str(nodes.folder / "old.backup"), nodes.folder / "gateway"
    own = ("--name", "gateway", "--cluster", nodes.cluster, "--data-dir", str(data))
    async with Client(office.grpc, timeout=HANG_S) as client:
        batches, seen = client.stream("farm", "soil").follow(), []

        async def step():
            async with Client(gateway.grpc, timeout=HANG_S) as writer:
                count = len(seen) + 3
                await writer.stream("farm", "soil").append_many(map(Record, range(len(seen), count)))
            while len(seen) < count:
                seen.extend(record.value for record in (await anext(batches)).records)

        await step()
        assert 0 == (await crdtmesh("backup", backup, *own)).code
        await step()
        for disk in ("kept", "restored", "lost"):
            await gateway.kill()
            if disk != "kept":
                shutil.rmtree(data)
            if disk == "restored":
                assert 0 == (await crdtmesh("restore", backup, *own)).code
            await gateway.start()
            await step()
        await batches.aclose()

    assert list(range(15)) == seen
    refused = await crdtmesh("state", "restore", backup, "farm/soil", endpoint=office.grpc)
    assert "only crdtmesh restore can set a stream back" in refused.err

"""The guide's contract with instances, on three nodes, through all protocols and the loss of a node."""

from __future__ import annotations

import asyncio
import itertools
import json
import re
import shlex
from collections import Counter
from functools import partial
from pathlib import Path

import aiohttp
import grpc
import pytest
from google.protobuf.json_format import MessageToDict, ParseDict
from google.protobuf.message_factory import GetMessageClass

from crdtmesh.edge.contracts.proto_files import read_protos
from crdtmesh.edge.contracts.services import methods_of
from crdtmesh.edge.contracts.transcoding import Transcoding
from crdtmesh.edge.http_api.contracts import HTTP_STATUS
from crdtmesh.sdk import Client
from crdtmesh.trial.local_node import LocalNode
from tests.e2e.cli import eventually
from tests.e2e.conftest import Nodes, hosted, linked, voting
from tests.e2e.machine import Machine

GUIDE = Path(__file__).parents[3] / "docs/guides/contracts.md"
SECTION = GUIDE.read_text().partition("## A service with instances")[2].partition("\n## ")[0]
PROTOCOLS = ("grpc", "rest", "connect")
NAMES = [f"note-{number}" for number in range(6)]
UPDATES = 9
LIVES = 8
# A node that is gone, or that has lost the actor's owner. 599 stands for a failed connection.
TRANSIENT = {409, 503, 504, 599}


def command(start: str) -> str:
    return next(line for line in SECTION.splitlines() if line.startswith(start))


class Api:
    """Calls the contract by any protocol. A response is an HTTP status and a JSON document."""

    def __init__(self, protos: Path, http: aiohttp.ClientSession, cluster: list[LocalNode]) -> None:
        self.statuses = Counter()
        self._routes = itertools.cycle(itertools.product(PROTOCOLS, cluster))
        self._transcoding = Transcoding(read_protos(protos))
        self._paths = {method.name: (path, method) for path, method in methods_of(self._transcoding.services).items()}
        self._http = http

    async def send(self, node: LocalNode, protocol: str, name: str, request: dict, key: str = "") -> tuple[int, dict]:
        if protocol == "grpc":
            return await self._by_grpc(node, name, request, key)
        verb, path, body = ("POST", self._paths[name][0], request) if protocol == "connect" else _rest(name, request)
        headers = {"Idempotency-Key": key} if key else {}
        try:
            async with self._http.request(verb, f"http://{node.http}{path}", json=body, headers=headers) as response:
                return response.status, await response.json()
        except aiohttp.ClientError:
            return 599, {}

    async def until_done(self, name: str, request: dict, key: str = "", *, expected: int = 200) -> dict:
        """Sends a request by the next protocol and node, and retries it by the following ones."""
        for protocol, node in self._routes:
            code, reply = await self.send(node, protocol, name, request, key)
            self.statuses[code] += 1
            if code not in TRANSIENT:
                break
            await asyncio.sleep(0.05)
        assert expected == code, (protocol, name, reply)
        return reply

    async def _by_grpc(self, node: LocalNode, name: str, request: dict, key: str) -> tuple[int, dict]:
        path, method = self._paths[name]
        message = ParseDict(request, GetMessageClass(method.input_type)())
        async with grpc.aio.insecure_channel(node.grpc) as channel:
            call = channel.unary_unary(path, None, GetMessageClass(method.output_type).FromString)
            try:
                reply = await call(message.SerializeToString(), metadata=[("crdtmesh.operation", key)] if key else [])
            except grpc.aio.AioRpcError as error:
                return HTTP_STATUS.get(error.code(), 500), {"message": error.details()}
        return 200, MessageToDict(reply)


def _rest(name: str, request: dict) -> tuple[str, str, dict | None]:
    if name == "Update":
        return "PATCH", f"/v1/notes/{request['note']['name']}", {"text": request["note"]["text"]}
    if name in ("Get", "Delete"):
        return name.upper(), f"/v1/notes/{request['name']}", None
    return ("POST", "/v1/notes", request) if name == "Create" else ("GET", "/v1/notes", None)


async def start_cluster(nodes: Nodes) -> list[LocalNode]:
    flags = (*shlex.split(command("crdtmesh up"))[2:], "--expected-nodes", "3")
    first = await nodes.start("a", *flags)
    cluster = [first, *await asyncio.gather(*(nodes.start(name, *flags, join=first) for name in "bc"))]

    for is_ready in (lambda: linked(cluster), lambda: hosted(cluster), lambda: voting(cluster)):
        assert await eventually(is_ready)
    return cluster


@pytest.fixture
async def project(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Machine:
    """The guide's files and generated classes, in the current directory."""
    project = Machine.make(tmp_path / "project", cluster="notes")
    (project.folder / "protos").mkdir()
    for name, text in re.findall(r"`([\w/.]+)`:\n\n```\w+\n(.*?)^```$", SECTION, re.MULTILINE | re.DOTALL):
        (project.folder / name).write_text(text)
    await project.run(command("crdtmesh classes"))
    monkeypatch.chdir(project.folder)
    return project


async def test_retried_requests_are_applied_once_while_a_node_is_killed(nodes: Nodes, project: Machine) -> None:
    cluster = await start_cluster(nodes)
    victim, *survivors = cluster
    halfway = asyncio.Event()

    async with aiohttp.ClientSession() as http:
        api = Api(project.folder / "protos", http, cluster)
        until_done = api.until_done

        async def edit(name: str) -> None:
            for revision in range(1, UPDATES + 2):
                note = {"name": name, "text": f"text {revision}"}
                method, request = ("Create", note) if revision == 1 else ("Update", {"note": note})
                for _ in range(2):  # the second time as a client that has missed the reply
                    assert {**note, "revision": revision} == await until_done(method, request, f"key-{revision}")
                if revision == UPDATES // 2:
                    halfway.set()

        async def kill() -> None:
            await halfway.wait()
            await victim.kill()

        _, _, header, _, body, _ = shlex.split(command("curl"))
        code, plan = await api.send(victim, "rest", "Create", json.loads(body), header.partition(": ")[2])
        assert (200, {**json.loads(body), "revision": 1}) == (code, plan)
        await asyncio.gather(kill(), *map(edit, NAMES))
        assert api.statuses.keys() & TRANSIENT

        await victim.start()
        assert await eventually(lambda: linked(cluster))  # it has no join list, so it waits to be contacted
        for protocol, node in itertools.product(PROTOCOLS, cluster):
            last = {"name": NAMES[0], "text": f"text {UPDATES + 1}", "revision": UPDATES + 1}
            assert last == await until_done("Get", {"name": NAMES[0]})
            assert 404 == (await api.send(node, protocol, "Get", {"name": "missing"}))[0]
        assert 400 == (await api.send(survivors[0], "connect", "Update", {}))[0]

        # A raised status stores no operation id, so the retry runs.
        late = {"note": {"name": "late", "text": "again"}}
        assert 404 == (await api.send(survivors[0], "rest", "Update", late, "late-1"))[0]
        await until_done("Create", {"name": "late"})
        assert 2 == (await until_done("Update", late, "late-1"))["revision"]

        async def lists_all() -> bool:
            lists = [await api.send(node, each, "List", {}) for each, node in zip(PROTOCOLS, cluster, strict=True)]
            return lists == 3 * [(200, {"names": ["late", *NAMES, "plan"]})]

        assert await eventually(lists_all)
    assert [] == [node.name for node in cluster if "contract." in node.log_path.read_text()]


@pytest.mark.long
async def test_retried_deletion_spares_each_successor_while_a_node_is_killed(nodes: Nodes, project: Machine) -> None:
    cluster = await start_cluster(nodes)
    victim = cluster[0]
    halfway = asyncio.Event()

    async with aiohttp.ClientSession() as http:
        api = Api(project.folder / "protos", http, cluster)

        async def recreate(name: str) -> None:
            """Deletes and creates one note in a loop. Each life also retries the deletions of the earlier ones."""
            notes = [{"name": name, "text": f"life {life}", "revision": 1} for life in range(LIVES)]
            for life, note in enumerate(notes):
                assert note == await api.until_done("Create", note, f"create-{life}")
                for earlier in range(max(0, life - 2), life):
                    assert notes[earlier] == await api.until_done("Delete", {"name": name}, f"delete-{earlier}")
                if life == LIVES // 2:
                    halfway.set()
                for _ in range(2):  # the second time as a client that has missed the reply
                    assert note == await api.until_done("Delete", {"name": name}, f"delete-{life}")
                await api.until_done("Delete", {"name": name}, f"missing-{life}", expected=404)

        async def kill() -> None:
            await halfway.wait()
            await victim.kill()

        # With several notes, the killed node runs some of them.
        await asyncio.gather(kill(), *map(recreate, NAMES))
        assert api.statuses.keys() & TRANSIENT
        await victim.start()
        await api.until_done("Create", {"name": NAMES[0]}, "last")
        await api.until_done("Delete", {"name": NAMES[0]}, "delete-0")

        async def lists_only_the_last(node: LocalNode) -> bool:
            async with Client(node.grpc) as client:
                recorded = [each.name for each in await client.instances("notes", parent="Notes")]
            return recorded == NAMES[:1] and (200, {"names": NAMES[:1]}) == await api.send(node, "rest", "List", {})

        for node in cluster:
            assert await eventually(partial(lists_only_the_last, node))

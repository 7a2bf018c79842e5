"""Unmodified Yjs providers from npm edit one document through two nodes. Also tests invalid messages."""

from __future__ import annotations

import asyncio
import contextlib
import json
import time
from collections.abc import AsyncIterator, Mapping
from typing import Any

import pytest
from aiohttp import ClientSession, ClientWebSocketResponse, WSMsgType

from crdtmesh.edge.documents import messages
from crdtmesh.edge.documents.awareness import GONE, ClientState, pack_states, read_states
from crdtmesh.edge.documents.encoding import pack_number, pack_text
from crdtmesh.edge.documents.presence import OWN_CLIENTS_MAX
from crdtmesh.replication.options import DOCUMENT_UPDATE_BYTES_MAX
from crdtmesh.sdk import Client
from crdtmesh.trial.local_node import LocalNode
from tests.e2e.cli import eventually
from tests.e2e.conftest import Nodes, linked
from tests.interop import npm

pytest.importorskip("pycrdt")
from pycrdt import Doc, Map, Text

pytestmark = pytest.mark.interop

TIMEOUT_S = 30.0
PICTURE_BYTES_MAX = DOCUMENT_UPDATE_BYTES_MAX
BOTH = ("y-websocket", "hocuspocus")


@pytest.fixture(scope="module")
async def pair(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[tuple[LocalNode, LocalNode]]:
    """Two linked nodes, which only the last test stops. The first node saves a change once both nodes have it."""
    made = Nodes(tmp_path_factory.mktemp("editors"))
    try:
        a = await made.start("a", "--document-write", "to(2)")
        b = await made.start("b", join=a)
        assert await eventually(lambda: linked([a, b]), timeout_s=TIMEOUT_S)
        yield a, b
    finally:
        await made.kill()


class Editors:
    """The editors of one Node.js process."""

    def __init__(self, process: asyncio.subprocess.Process) -> None:
        self._process = process

    async def ask(self, editor: str, command: str, argument: object = None) -> Any:
        """Sends a command to an editor and returns the result."""
        assert self._process.stdin is not None
        assert self._process.stdout is not None
        self._process.stdin.write(json.dumps([editor, command, argument]).encode() + b"\n")
        line = await asyncio.wait_for(self._process.stdout.readline(), TIMEOUT_S)
        assert line, "the editors have ended"
        return json.loads(line)

    async def open(self, editor: str, address: str, document: str, wire: str, ticket: str | None = None) -> None:
        """Opens a document."""
        target = {"node": address, "document": document, "wire": wire, "ticket": ticket}
        await self.ask(editor, "open", target)

    async def seen(self, editor: str, **expected: object) -> None:
        """Waits until an editor shows this."""
        shown: dict[str, Any] = {}

        async def shows() -> bool:
            shown.update(await self.ask(editor, "look"))
            return all(shown[name] == value for name, value in expected.items())

        assert await eventually(shows, timeout_s=TIMEOUT_S), (editor, expected, shown)


@pytest.fixture
async def editors() -> AsyncIterator[Editors]:
    """A process with editors."""
    await asyncio.to_thread(npm.install)
    pipe = asyncio.subprocess.PIPE
    process = await asyncio.create_subprocess_exec("node", "editors.mjs", cwd=npm.FOLDER, stdin=pipe, stdout=pipe)
    try:
        yield Editors(process)
    finally:
        with contextlib.suppress(ProcessLookupError):
            process.kill()
        await process.wait()


@contextlib.asynccontextmanager
async def balanced(nodes: tuple[LocalNode, ...]) -> AsyncIterator[str]:
    """A load balancer's address, which forwards to the first node that responds."""

    async def pipe(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.suppress(ConnectionError):
            while data := await reader.read(65_536):
                writer.write(data)
                await writer.drain()
        writer.close()

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        for node in nodes:
            with contextlib.suppress(ConnectionError):
                there = await asyncio.open_connection(*node.http.split(":"))
                await asyncio.gather(pipe(reader, there[1]), pipe(there[0], writer))
                return
        writer.close()

    server = await asyncio.start_server(serve, "127.0.0.1", 0)
    host, port = server.sockets[0].getsockname()
    try:
        yield f"{host}:{port}"
    finally:
        server.close()


@contextlib.asynccontextmanager
async def raw(
    node: LocalNode, path: str, headers: Mapping[str, str] | None = None
) -> AsyncIterator[ClientWebSocketResponse]:
    """A raw WebSocket connection for sending arbitrary messages."""
    async with ClientSession() as session, session.ws_connect(f"http://{node.http}{path}", headers=headers) as socket:
        yield socket


async def close_code(socket: ClientWebSocketResponse) -> int | None:
    """Skips all messages and returns the connection's close code."""
    async with asyncio.timeout(TIMEOUT_S):
        while (await socket.receive()).type is WSMsgType.BINARY:
            pass
    return socket.close_code


async def heard(socket: ClientWebSocketResponse) -> messages.Message:
    """The next message of a node."""
    [message] = messages.read_all(await asyncio.wait_for(socket.receive_bytes(), TIMEOUT_S))
    return message


async def people(socket: ClientWebSocketResponse) -> list[str]:
    """Returns the states in the next non-empty presence message."""
    while not isinstance(message := await heard(socket), messages.Presence) or not read_states(message.update):
        pass
    return [state.text for state in read_states(message.update)]


@pytest.mark.long
@npm.needs_node
async def test_text_of_an_editor_that_was_created_twice_is_saved(
    pair: tuple[LocalNode, LocalNode], editors: Editors
) -> None:
    a, b = pair
    await editors.ask("ann", "twice", {"node": a.http, "document": "notes/twice"})
    await editors.seen("ann", is_synced=True)
    await editors.ask("ann", "type", "typed")
    await editors.seen("ann", unsaved=0)
    await editors.open("bob", b.http, "notes/twice", "y-websocket")
    await editors.seen("bob", text="typed")


@npm.needs_node
async def test_ticket_controls_read_and_write_access(pair: tuple[LocalNode, LocalNode], editors: Editors) -> None:
    a, b = pair
    async with Client(a.grpc) as client:
        writes = await client.ticket("notes/42", write=True)
        reads = await client.ticket("notes/*", read=True)
    for wire in BOTH:
        await editors.open(f"{wire} writer", a.http, "notes/42", wire, writes)
        await editors.open(f"{wire} reader", b.http, "notes/42", wire, reads)
        await editors.open(f"{wire} stranger", b.http, "notes/43", wire, writes)

    for wire in BOTH:
        await editors.seen(f"{wire} reader", is_synced=True)
        await editors.ask(f"{wire} reader", "type", "dropped")
        await editors.ask(f"{wire} writer", "type", "x")
        code = "4403 " if wire == "y-websocket" else ""
        await editors.seen(f"{wire} stranger", refused=f"{code}the ticket is not for the document notes/43")
    for wire in BOTH:
        await editors.seen(f"{wire} writer", text="xx")


ORIGIN = {"Origin": "https://shop.example"}
PROXY = {"X-Forwarded-For": "192.0.2.7"}


@pytest.mark.parametrize(
    ("path", "headers", "reason"),
    [
        ("/mesh/y/notes/a", ORIGIN, "origin"),
        ("/mesh/y/notes/a", PROXY, "x-forwarded-for"),
        ("/mesh/y/notes/a?ticket=crdtmesh-ticket-1.e30.AAAA", {}, "the ticket is not of this cluster"),
        ("/mesh/y/notes", {}, "a document is called system/room"),
        ("/mesh/y/_mesh/a", {}, "the ticket is not for"),
    ],
)
async def test_unauthorized_editor_gets_an_error(
    pair: tuple[LocalNode, LocalNode], path: str, headers: dict[str, str], reason: str
) -> None:
    async with raw(pair[0], path, headers) as socket:
        told = await socket.receive_bytes()
        assert (b"\x02\x00", True) == (told[:2], reason in told[3:].decode().lower()), told


async def test_plain_http_request_gets_a_description_of_the_endpoint(pair: tuple[LocalNode, LocalNode]) -> None:
    async with ClientSession(f"http://{pair[0].http}") as session:
        for path in ("/mesh/y/notes/a", "/mesh/hocuspocus"):
            async with session.get(path) as answer:
                assert (426, "websocket") == (answer.status, answer.headers["Upgrade"])
                assert "WebSockets of Yjs editors" in await answer.text()


async def test_ticket_admits_browser_clients_also_through_proxies(pair: tuple[LocalNode, LocalNode]) -> None:
    async with Client(pair[0].grpc) as client:
        ticket = await client.ticket("notes/*", read=True)
    for headers in (ORIGIN, PROXY):
        async with raw(pair[0], f"/mesh/y/notes/a?ticket={ticket}", headers) as socket:
            await socket.send_bytes(messages.ask(b"\x00"))
            assert isinstance(await heard(socket), messages.Update)


def named(count: int) -> bytes:
    """Builds an update that writes one letter into each of `count` texts."""
    letters = b"".join(b"\x04\x01" + pack_text(str(number)) + b"\x01a" for number in range(count))
    return b"\x01" + pack_number(count) + b"\x07\x00" + letters + b"\x00"


@pytest.mark.parametrize(
    ("sent", "code"),
    [
        (b"\xff" * 20, 1002),
        (messages.ask(b"\xff\xff\xff\x7f"), 1002),
        (messages.change(b"\x01\x01\x01\x00"), 4403),
        (messages.change(bytes(9 << 20)), 1009),
        (messages.change(named(5_000)), 4403),
        (messages.change(named(100_000)), 4403),
    ],
)
async def test_invalid_message_closes_only_its_own_connection(
    pair: tuple[LocalNode, LocalNode], sent: bytes, code: int
) -> None:
    letter = bytes.fromhex("0101050004010161016100")  # client 5 has written "a" into the text "a"
    async with raw(pair[0], "/mesh/y/notes/b") as other, raw(pair[0], "/mesh/y/notes/b") as socket:
        await other.send_bytes(messages.change(letter))
        with contextlib.suppress(ConnectionError):  # the node may close before it has read an oversized message
            await socket.send_bytes(sent)
        assert code == await close_code(socket)

        await other.send_bytes(messages.ask(b"\x00"))
        while not isinstance(answer := await heard(other), messages.Update) or answer.update != letter:
            pass


@pytest.mark.parametrize("wire", BOTH)
@pytest.mark.parametrize("size", [PICTURE_BYTES_MAX + 1_024, 8 << 20, 12 << 20])
async def test_picture_that_is_too_large_is_refused_and_the_document_stays(
    pair: tuple[LocalNode, LocalNode], wire: str, size: int
) -> None:
    letter = bytes.fromhex("0101050004010161016100")
    picture = messages.change(Doc({"pictures": Map({"src": "x" * size})}).get_update())
    path, key = ("/mesh/y/notes/f", b"") if wire == "y-websocket" else ("/mesh/hocuspocus", pack_text("notes/f"))
    async with raw(pair[1], "/mesh/y/notes/f") as other, raw(pair[0], path) as socket:
        await other.send_bytes(messages.change(letter))
        if key:
            await socket.send_bytes(key + b"\x02\x00" + pack_text("") + pack_text("4.8.0"))
        await socket.send_bytes(key + picture)
        assert 1009 == await close_code(socket)

        await other.send_bytes(messages.ask(b"\x00"))
        while not isinstance(answer := await heard(other), messages.Update) or answer.update != letter:
            pass


@npm.needs_node
async def test_large_pictures_reach_editors_of_both_protocols_at_the_other_node(
    pair: tuple[LocalNode, LocalNode], editors: Editors
) -> None:
    a, b = pair
    await editors.open("ann", a.http, "notes/g", "y-websocket")
    await editors.open("bob", b.http, "notes/g", "hocuspocus")
    await editors.ask("ann", "picture", PICTURE_BYTES_MAX - 1_024)
    await editors.seen("bob", pictures=[PICTURE_BYTES_MAX - 1_024])
    await editors.ask("bob", "picture", PICTURE_BYTES_MAX - 1_025)
    await editors.seen("ann", pictures=[PICTURE_BYTES_MAX - 1_024, PICTURE_BYTES_MAX - 1_025])
    await editors.seen("bob", unsaved=0)


async def test_change_waits_for_its_missing_predecessor(pair: tuple[LocalNode, LocalNode]) -> None:
    doc: Doc[Any] = Doc({"a": Text("a")})
    first, before = doc.get_update(), doc.get_state()
    doc["a"] += "b"
    async with raw(pair[0], "/mesh/y/notes/d") as writer, raw(pair[1], "/mesh/y/notes/d") as reader:
        for update in (doc.get_update(before), first):
            await reader.send_bytes(messages.ask(b"\x00"))
            while not isinstance(answer := await heard(reader), messages.Update):
                pass
            assert b"\x00\x00" == answer.update
            await writer.send_bytes(messages.change(update))
            while not isinstance(answer := await heard(writer), messages.Update):
                pass  # the change is echoed once it is saved
        shown: Doc[Any] = Doc({"a": Text()})
        while str(shown["a"]) != "ab":
            if isinstance(message := await heard(reader), messages.Update):
                shown.apply_update(message.update)


async def test_flood_of_presence_shows_a_few_clients(pair: tuple[LocalNode, LocalNode]) -> None:
    async with raw(pair[0], "/mesh/y/notes/e") as flood, raw(pair[0], "/mesh/y/notes/e") as other:
        for first in range(0, 10_000, 500):
            states = [ClientState(number, 1, "{}") for number in range(first, first + 500)]
            await flood.send_bytes(messages.presence(pack_states(states)))
        assert OWN_CLIENTS_MAX == len(await people(other))
        await other.send_bytes(b"\x03")
        assert OWN_CLIENTS_MAX == len(await people(other))


async def test_connection_can_not_remove_the_presence_of_another(pair: tuple[LocalNode, LocalNode]) -> None:
    a, b = pair
    ann = ClientState(7, 3, '{"user":"Ann"}')
    path = "/mesh/y/notes/c"
    async with raw(a, path) as first, raw(b, path) as second, raw(a, path) as third:
        await first.send_bytes(messages.presence(pack_states([ann])))
        for other in (second, third):
            assert [ann.text] == await people(other)
            await other.send_bytes(messages.presence(pack_states([ann._replace(clock=9, text=GONE)])))
            await other.send_bytes(b"\x03")
            assert [ann.text] == await people(other)
        await first.close()
        assert [GONE] == await people(second)


@npm.needs_node
async def test_python_program_edits_the_same_document(pair: tuple[LocalNode, LocalNode], editors: Editors) -> None:
    from examples.editor.calculator import calculate

    a, b = pair
    program = asyncio.create_task(calculate(f"http://{a.http}/mesh/y/notes/sums"))
    try:
        await editors.open("ann", b.http, "notes/sums", "hocuspocus")
        await editors.ask("ann", "type", "=12*7\n")
        await editors.seen("ann", text="=12*7 → 84\n", people=["calculator"])
    finally:
        program.cancel()
        await asyncio.gather(program, return_exceptions=True)


@npm.needs_node
async def test_presence_of_two_windows_of_one_browser_settles(
    pair: tuple[LocalNode, LocalNode], editors: Editors
) -> None:
    for editor in ("left", "right"):
        await editors.open(editor, pair[0].http, "notes/windows", "y-websocket in a window")
        await editors.ask(editor, "show", editor)
    for editor in ("left", "right"):
        await editors.seen(editor, is_synced=True, people=["left", "right"])
    await asyncio.sleep(0.3)  # until each editor has learned of the other by both routes
    clocks = [(await editors.ask(editor, "look"))["clock"] for editor in ("left", "right")]
    await asyncio.sleep(0.5)
    for editor, clock in zip(("left", "right"), clocks, strict=True):
        # Their node renews the presence states once, because a new editor has joined.
        assert (await editors.ask(editor, "look"))["clock"] <= clock + 1


@npm.needs_node
async def test_editors_see_each_other_again_when_their_node_was_restarted(
    pair: tuple[LocalNode, LocalNode], editors: Editors
) -> None:
    everyone = ("ann", "bob", "cleo")
    for editor, wire in zip(everyone, ("y-websocket", "hocuspocus", "hocuspocus 2"), strict=True):
        await editors.open(editor, pair[1].http, "notes/again", wire)
        await editors.ask(editor, "show", editor)
        await editors.seen(editor, people=[*everyone[: everyone.index(editor) + 1]])
    await pair[1].kill()
    for editor in everyone:
        await editors.seen(editor, people=[editor])
    await pair[1].start()
    started_s = time.monotonic()
    for editor in everyone:
        await editors.seen(editor, people=[*everyone])
    assert time.monotonic() - started_s < 10, "presence must return before the clients' own renewal after 15 s"


@npm.needs_node
async def test_editors_at_two_nodes_share_a_document_and_go_on_when_one_dies(
    pair: tuple[LocalNode, LocalNode], editors: Editors
) -> None:
    a, b = pair
    everyone = ("ann", "bob", "cleo", "dan")
    async with balanced((b, a)) as address:
        await editors.open("ann", a.http, "notes/a/b", "y-websocket")
        await editors.open("bob", address, "notes/a/b", "y-websocket")
        await editors.open("cleo", address, "notes/a/b", "hocuspocus")
        await editors.open("dan", a.http, "notes/a/b", "hocuspocus 2")
        for editor in everyone:
            await editors.ask(editor, "show", editor)
        await editors.ask("ann", "type", "one ")
        await editors.seen("cleo", text="one ")
        await editors.ask("cleo", "paragraph", "two")
        for editor in everyone:
            await editors.seen(
                editor, text="one ", rich="<paragraph>two</paragraph>", people=[*everyone], is_gone=False
            )
        await editors.seen("cleo", unsaved=0)

        await b.kill()
        await editors.ask("bob", "type", "three")
        await editors.ask("cleo", "paragraph", "four")

        rich = "<paragraph>two</paragraph><paragraph>four</paragraph>"
        for editor in everyone:
            await editors.seen(editor, text="one three", rich=rich, people=[*everyone])
        assert 0 < (await editors.ask("cleo", "look"))["unsaved"]
        await b.start()
        await editors.seen("cleo", unsaved=0)

"""The manual's nginx configuration, tested with a real nginx in front of a node."""

from __future__ import annotations

import asyncio
import re
import shutil
from collections.abc import AsyncIterator
from pathlib import Path

import grpc
import pytest
from aiohttp import ClientSession, UnixConnector
from google.protobuf.wrappers_pb2 import Int32Value
from pycrdt import Doc, Text

from crdtmesh.edge.documents import messages
from crdtmesh.edge.documents.encoding import pack_number
from crdtmesh.sdk import Client
from crdtmesh.trial.local_node import LocalNode
from tests.e2e.cli import eventually
from tests.e2e.conftest import Nodes, hosted
from tests.e2e.endpoints.contract_streams_helpers import PROTO

NGINX = shutil.which("nginx", path="/usr/sbin:/usr/local/sbin:/usr/bin:/bin") or ""
PAGE = Path(__file__).parents[3] / "docs" / "operations/deploying.md"
LARGE = 2 << 20
TEMPORARY = ("client_body", "proxy", "fastcgi", "uwsgi", "scgi")

pytestmark = pytest.mark.skipif(not NGINX, reason="nginx is not installed")


@pytest.fixture
async def node(nodes: Nodes, tmp_path: Path) -> LocalNode:
    protos = tmp_path / "protos"
    protos.mkdir()
    (protos / "tour.proto").write_text(PROTO)
    settings = ("--protos", str(protos), "--system", "hello", "--identity-dir", str(tmp_path))
    made = await nodes.start("a", *settings, "--actors", "tests.e2e.streamed:system")
    assert await eventually(lambda: hosted([made]))
    return made


@pytest.fixture
async def proxy(node: LocalNode, tmp_path: Path) -> AsyncIterator[Path]:
    """A folder with the sockets `http`, `grpc` and `bare`, at which nginx listens. `bare` sets no header."""
    over_http, over_grpc = re.findall(r"^```nginx\n(.*?)^```$", PAGE.read_text(), re.MULTILINE | re.DOTALL)
    (tmp_path / "nginx.conf").write_text(f"""
        daemon off; master_process off; pid {tmp_path}/pid; error_log {tmp_path}/errors;
        events {{}}
        http {{
            access_log off;
            {"".join(f"{name}_temp_path {tmp_path}/{name};" for name in TEMPORARY)}
            server {{
                listen unix:{tmp_path}/bare;
                location / {{
                    proxy_pass http://{node.http};
                    # The defaults before nginx 1.29.7:
                    proxy_http_version 1.0;
                    proxy_set_header Connection close;
                }}
            }}
            server {{ listen unix:{tmp_path}/http; {over_http.replace("127.0.0.1:9001", node.http)} }}
            server {{ listen unix:{tmp_path}/grpc http2; {over_grpc.replace("127.0.0.1:9980", node.grpc)} }}
        }}
    """)
    process = await asyncio.create_subprocess_exec(
        NGINX, "-p", tmp_path, "-c", tmp_path / "nginx.conf", "-e", tmp_path / "errors"
    )

    async def listens() -> bool:
        assert process.returncode is None, (tmp_path / "errors").read_text()
        return (tmp_path / "grpc").exists()

    try:
        assert await eventually(listens)
        yield tmp_path
    finally:
        if process.returncode is None:
            process.terminate()
        await process.wait()


async def test_large_messages_streams_and_editors_pass(node: LocalNode, proxy: Path) -> None:
    async with Client(node.grpc) as client:
        calls = await client.ticket("hello/Clock", call=True)
        writes = await client.ticket("notes/*", write=True)
    shown = {"authorization": f"Bearer {calls}"}

    async with grpc.aio.insecure_channel(f"unix:{proxy}/grpc") as channel:
        large = Int32Value(value=3).SerializeToString() + b"\x7a" + pack_number(LARGE) + bytes(LARGE)
        count = channel.stream_stream("/tour.Clock/Count")
        assert 9 == len([each async for each in count(iter([large] * 3), metadata=tuple(shown.items()))])

    async with ClientSession("http://localhost", connector=UnixConnector(f"{proxy}/http")) as session:
        async with session.post("/wait", json={"value": f"{proxy}/ready"}, headers=shown) as answer:
            assert b"1\n" == await answer.content.readline()  # while the stream goes on
            (proxy / "ready").touch()
            assert b"2\n" == await answer.content.readline()
        async with session.ws_connect(f"/mesh/y/notes/a?ticket={writes}") as editor:
            assert messages.ask(b"\x00") == await editor.receive_bytes()
            change = messages.change(Doc({"body": Text("x" * LARGE)}).get_update())
            await editor.send_bytes(change)
            assert change == await editor.receive_bytes()  # it is saved


async def test_client_of_an_nginx_without_forwarding_headers_is_not_local(node: LocalNode, proxy: Path) -> None:
    async with Client(node.grpc) as client:
        shown = {"authorization": f"Bearer {await client.ticket('hello/Clock', call=True)}"}
    (proxy / "ready").touch()

    async with ClientSession("http://localhost", connector=UnixConnector(f"{proxy}/bare")) as session:
        for path, status in (("/mesh/v1/state/hello/", 401), ("/metrics", 401), ("/health/live", 200)):
            async with session.get(path) as answer:
                assert status == answer.status, path
        async with session.post("/wait", json={"value": f"{proxy}/ready"}, headers=shown) as answer:
            assert b"1\n2\n" == await answer.read()

"""On loopback, only the node's own user, root and the node's group need no token."""

import asyncio
import contextlib
import os
import socket
import sys

import pytest
from aiohttp import ClientSession
from yarl import URL

from crdtmesh.common import local_users
from crdtmesh.edge.grpc_api.server.shared_port import SharedPort
from crdtmesh.identity.tokens import TokenEntry, hash_of, token_text, write_tokens
from crdtmesh.sdk import Client
from crdtmesh.sdk.errors import Forbidden
from crdtmesh.sdk.host.host import Host
from crdtmesh.sdk.transport.connection import open_channel
from crdtmesh.ui.api import MeshApi
from crdtmesh.ui.feed import Feed
from crdtmesh.ui.server import serving
from tests.e2e.cli import eventually
from tests.e2e.streamed import system
from tests.waits import HANG_S

NOBODY = 65_534

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="only Linux reports the owner of a connection")


def connected(address, user):
    """Returns a connection whose socket belongs to a user."""
    if os.geteuid() != 0:
        pytest.skip("only root can give a socket to another user")
    client = socket.socket()
    os.fchown(client.fileno(), user, -1)
    client.connect(address)
    return client


@pytest.mark.parametrize(("user", "who"), [(0, None), (NOBODY, "user nobody")])
def test_kernel_names_the_owner_and_a_closed_connection_has_none(user, who):
    with socket.create_server(("127.0.0.1", 0)) as server:
        with connected(server.getsockname(), user) as client:
            ends = client.getsockname(), client.getpeername()
            stranger = local_users.stranger_at(*ends)
            assert who == (stranger and stranger.who)

        assert local_users.stranger_at(*ends).is_gone
        assert local_users.stranger_at(ends[1], ("127.0.0.1", 1)).is_gone  # the kernel finds only the listener


async def test_shared_port_lists_a_strangers_relay_while_it_is_open():
    relayed = {}

    async def serve(reader, writer):
        await reader.read()
        writer.close()

    async with await asyncio.start_server(serve, "127.0.0.1", 0) as inner:
        port = SharedPort(*inner.sockets[0].getsockname(), relayed=relayed)
        address = "127.0.0.1", await port.start("127.0.0.1", 0)

        async def has(count):
            return count == len(relayed)

        with connected(address, NOBODY) as client:
            client.send(b"PRI * HTTP/2.0")
            assert await eventually(lambda: has(1))
        assert await eventually(lambda: has(0))
        port.stop()


@contextlib.asynccontextmanager
async def proxy(address):
    """Yields the address of a TCP relay that connects as the user `nobody`."""
    host, _, port = address.rpartition(":")

    async def copy(reader, writer):
        with contextlib.suppress(OSError), contextlib.closing(writer):
            while data := await reader.read(65_536):
                writer.write(data)

    async def serve(reader, writer):
        far_reader, far_writer = await asyncio.open_connection(sock=connected((host, int(port)), NOBODY))
        await asyncio.gather(copy(reader, far_writer), copy(far_reader, writer))

    async with await asyncio.start_server(serve, "127.0.0.1", 0) as server:
        yield f"127.0.0.1:{server.sockets[0].getsockname()[1]}"
        server.close_clients()


@pytest.mark.skipif(sys.platform != "linux" or os.geteuid() != 0, reason="only root can act as another user")
async def test_another_user_needs_a_token_and_a_host_needs_its_role(nodes, tmp_path, monkeypatch):
    tmp_path.chmod(0o700)
    token = token_text(bytes(32))
    entry = TokenEntry(name="till", role="client", hash=hash_of(token), expires_s=2**32)
    write_tokens(tmp_path / "tokens.json", {entry.hash: entry})
    node = await nodes.start("a", "--identity-dir", str(tmp_path))
    async with proxy(node.grpc) as grpc, proxy(node.http) as http, ClientSession() as session:
        for address, shown, status in ((node.http, "", 200), (http, "", 401), (http, token, 200)):
            async with session.get(f"http://{address}/metrics", headers={"Authorization": f"Bearer {shown}"}) as reply:
                assert status == reply.status
        with pytest.raises(Forbidden, match="usermod -aG root nobody"):
            await open_channel(grpc, timeout_s=HANG_S)

        monkeypatch.setenv("CRDTMESH_TOKEN", token)

        async with Client(grpc) as client:
            await client.state.compare_and_set("shop", "price", None, 1)
            assert 1 == (await client.state.get("shop", "price", "LWWRegister")).value
        with pytest.raises(Forbidden, match="a host needs the role host"):
            await asyncio.wait_for(Host(system, grpc).run(), HANG_S)


@pytest.mark.skipif(sys.platform != "linux" or os.geteuid() != 0, reason="only root can act as another user")
async def test_web_ui_refuses_another_user():
    async with serving(MeshApi({}, Feed({})), 0) as url, ClientSession() as session:
        own = URL(url).authority
        async with proxy(own) as other:
            for address, status in ((own, 200), (other, 403)):
                async with session.get(f"http://{address}/mesh/v1/", headers={"Host": own}) as reply:
                    assert status == reply.status
                    assert (status == 403) == ("usermod -aG root nobody" in await reply.text())

"""Discovery by DNS against a name server on loopback."""

import asyncio
import errno
import io
import socket
import struct
from collections.abc import AsyncIterator
from typing import Any

import dns.asyncresolver
import dns.nameserver
import pytest

from gossip.discovery import service_records
from gossip.discovery.base import Announcement
from gossip.discovery.dns import ADDRESSES_MAX, DnsDiscovery
from gossip.discovery.service_records import RECORDS_MAX, ServiceRecord, look_up_service
from gossip.errors import ConfigError
from gossip.identity import Endpoint

SERVICE = "_mesh._udp.example"


class NameServer(asyncio.DatagramProtocol):
    """A DNS server that answers every query with the same services, and can drop the first packets.

    Like a real server, it marks a response as truncated if it exceeds the client's packet size, and serves the full
    response over TCP.
    """

    def __init__(self) -> None:
        self.services = [ServiceRecord("127.0.0.1", 7001)]
        self.asked = 0
        self.dropped = 0
        self.asked_by_tcp = 0
        self.size_max = 1 << 16
        self.knows_edns = True
        self.only_name = ""

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport: Any = transport
        self.endpoint = Endpoint(*transport.get_extra_info("sockname"))

    def datagram_received(self, data: bytes, addr: tuple[str, int]) -> None:
        self.asked += 1
        if self.asked <= self.dropped:
            return
        is_extended = data[11] == 1
        if is_extended and not self.knows_edns:
            self.transport.sendto(data[:2] + struct.pack(">5H", 0x8181, 0, 0, 0, 0), addr)
            return
        whole = self.answer(data)
        size_max = min(self.size_max, 1232) if is_extended else self.size_max
        self.transport.sendto(whole if len(whole) <= size_max else answer(data, [], flags=0x8380), addr)

    def answer(self, question: bytes) -> bytes:
        if self.only_name and packed(self.only_name) not in question:
            return answer(question, [], flags=0x8183)
        return answer(question, self.services)

    async def answer_by_tcp(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        question = await reader.readexactly(int.from_bytes(await reader.readexactly(2), "big"))
        self.asked_by_tcp += 1
        whole = self.answer(question)
        writer.write(len(whole).to_bytes(2, "big") + whole)
        writer.close()


def packed(name: str) -> bytes:
    return b"".join(bytes((len(label),)) + label.encode() for label in name.split(".")) + b"\0"


def answer(question: bytes, services: list[ServiceRecord], *, flags: int = 0x8180) -> bytes:
    head = question[:2] + struct.pack(">5H", flags, 1, len(services), 0, 0)
    records = b""
    for service in services:
        # The labels of an address literal are read like those of any name.
        body = struct.pack(">3H", 1, 1, service.port) + packed(service.target)
        records += b"\xc0\x0c" + struct.pack(">HHIH", 33, 1, 60, len(body)) + body
    return head + question[12 : question.index(b"\0", 12) + 5] + records


async def listening() -> tuple[asyncio.DatagramTransport, NameServer, asyncio.Server]:
    """Starts a name server on a port that is free for both UDP and TCP."""
    while True:
        transport, protocol = await asyncio.get_running_loop().create_datagram_endpoint(
            NameServer, local_addr=("127.0.0.1", 0)
        )
        try:
            return transport, protocol, await asyncio.start_server(protocol.answer_by_tcp, *protocol.endpoint)
        except OSError as error:
            transport.close()
            if error.errno != errno.EADDRINUSE:
                raise


@pytest.fixture
async def server() -> AsyncIterator[NameServer]:
    transport, protocol, by_tcp = await listening()
    yield protocol
    transport.close()
    by_tcp.close()


def configure(monkeypatch, text, *servers):
    """Replaces the system's resolv.conf with this text and these servers."""
    resolver = dns.asyncresolver.Resolver(configure=False)
    resolver.read_resolv_conf(io.StringIO(f"nameserver 127.0.0.1\n{text}"))
    resolver.nameservers = [dns.nameserver.Do53Nameserver(*server) for server in servers]
    monkeypatch.setattr(service_records, "system_resolver", lambda: resolver)


async def find(discovery: DnsDiscovery, count: int) -> list[Endpoint]:
    """Returns the first candidates that discovery finds."""
    found: asyncio.Queue[Endpoint] = asyncio.Queue()
    await discovery.start(Announcement(cluster="c", node="n", endpoint=Endpoint("127.0.0.1", 1)), found.put_nowait)
    try:
        async with asyncio.timeout(10):
            return [await found.get() for _ in range(count)]
    finally:
        await discovery.close()


async def test_plain_name_resolves_to_its_addresses_with_the_given_port() -> None:
    assert {7000} == {e.port for e in await find(DnsDiscovery([Endpoint("localhost", 7000)]), 1)}


async def test_a_service_gives_names_and_ports_and_is_looked_up_again(server: NameServer) -> None:
    discovery = DnsDiscovery([Endpoint(SERVICE, 0)], interval_s=0.1, server=server.endpoint)
    found = await find(discovery, 3)

    assert [Endpoint("127.0.0.1", 7001)] * 3 == found
    assert server.asked >= 3


async def test_srv_target_is_resolved_without_the_search_list(
    server: NameServer, monkeypatch: pytest.MonkeyPatch
) -> None:
    known = {"a.example.": "127.0.0.2", "a.example": "127.0.0.66", "of-the-hosts-file": "127.0.0.3"}

    def look_up(host: str, port: int, *_: Any, **__: Any) -> list[Any]:
        if host not in known:
            raise socket.gaierror(socket.EAI_NONAME, "unknown")
        return [(socket.AF_INET, socket.SOCK_DGRAM, 17, "", (known[host], port))]

    monkeypatch.setattr(socket, "getaddrinfo", look_up)
    server.services = [ServiceRecord("a.example", 7001), ServiceRecord("of-the-hosts-file", 7002)]
    found = await find(DnsDiscovery([Endpoint(SERVICE, 0)], server=server.endpoint), 2)

    assert {Endpoint("127.0.0.2", 7001), Endpoint("127.0.0.3", 7002)} == set(found)


async def test_a_flood_of_records_gives_a_bounded_number_of_candidates(server: NameServer) -> None:
    server.services = [ServiceRecord("127.0.0.1", port) for port in range(1, 400)]
    records = await look_up_service(SERVICE, server=server.endpoint)

    assert RECORDS_MAX == len(records) == ADDRESSES_MAX


async def test_lost_query_is_retried(server: NameServer) -> None:
    server.dropped = 1

    assert server.services == await look_up_service(SERVICE, server=server.endpoint, timeout_s=0.4)
    assert 2 == server.asked


@pytest.mark.parametrize("size_max", [512, 4096])
async def test_truncated_response_is_fetched_over_tcp(server: NameServer, size_max: int) -> None:
    server.size_max = size_max
    server.services = [ServiceRecord(f"node-{number}.mesh.example", 7946) for number in range(60)]

    assert server.services == await look_up_service(SERVICE, server=server.endpoint)
    assert 1 == server.asked_by_tcp


async def test_server_without_edns_is_queried_without_it(server: NameServer) -> None:
    server.knows_edns = False

    assert server.services == await look_up_service(SERVICE, server=server.endpoint)


async def test_the_next_server_is_asked_when_one_is_silent_or_closed(
    server: NameServer, monkeypatch: pytest.MonkeyPatch
) -> None:
    silent = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    silent.bind(("127.0.0.1", 0))
    servers = (Endpoint(*silent.getsockname()), Endpoint("127.0.0.1", 1), server.endpoint)
    configure(monkeypatch, "", *servers)

    assert server.services == await look_up_service(SERVICE, timeout_s=1.2)
    silent.close()


async def test_a_short_name_is_found_by_the_search_list(server: NameServer, monkeypatch: pytest.MonkeyPatch) -> None:
    configure(monkeypatch, "search svc.cluster.local home.svc.cluster.local\r\noptions ndots:5\r\n", server.endpoint)
    server.only_name = "_gossip._udp.mesh.home.svc.cluster.local"

    assert server.services == await look_up_service("_gossip._udp.mesh")
    with pytest.raises(OSError, match="does not exist"):
        await look_up_service("_gossip._udp.mesh.")


async def test_a_silent_server_is_abandoned(server: NameServer) -> None:
    server.dropped = 99
    with pytest.raises(TimeoutError):
        await look_up_service(SERVICE, server=server.endpoint, timeout_s=0.1)


@pytest.mark.parametrize(
    "damage",
    [
        lambda good: good[:40],
        lambda good: good[:12] + b"\xc0\x0c" + good[12:],
        lambda good: bytes((good[0] ^ 1,)) + good[1:],
        lambda good: good.replace(b"_mesh", b"_else"),
    ],
    ids=["truncated", "pointer loop", "other id", "other name"],
)
async def test_broken_or_unrelated_response_gives_no_records(server, damage):
    server.answer = lambda question: damage(answer(question, server.services))

    with pytest.raises(OSError, match=r"DNS|nameservers|lifetime"):
        await look_up_service(SERVICE, server=server.endpoint, timeout_s=0.2)


@pytest.mark.parametrize("names", [[], [Endpoint("x", 1)] * 33])
def test_names_are_counted(names: list[Endpoint]) -> None:
    with pytest.raises(ConfigError, match="1 to 32"):
        DnsDiscovery(names)

"""A stub resolver for SRV records: which servers are asked, for which names, and by which transport.

The servers and the search list are those of `/etc/resolv.conf`, used as the system's own resolver uses them: in a pod
of Kubernetes, `_gossip._udp.mesh` finds the service `mesh` of the pod's own namespace. The next server is asked when
one is silent or fails. An answer that is too long for a packet is fetched by TCP.

Source: resolv.conf(5); RFC 7766 (TCP).
"""

import asyncio
import contextlib
import ipaddress
import secrets
import socket
from dataclasses import dataclass
from pathlib import Path

from gossip.discovery.dns_packets import (
    NO_SUCH_NAME,
    ServerError,
    ServiceRecord,
    decode_answer,
    encode_question,
    is_truncated,
)
from gossip.identity import Endpoint

LOOKUP_TIMEOUT_S = 3.0

SERVERS_MAX = 8
"""Servers that are asked in turn; the system's resolver takes three."""

_ROUNDS = 2
"""How often each server is asked: packets get lost. The second time without EDNS, which some firewalls drop."""

_DOTS_MIN_LIMIT = 15
_NAME_SIZE_MAX = 253
_RESOLVER_FILE = Path("/etc/resolv.conf")
_DNS_PORT = 53


@dataclass(frozen=True, slots=True)
class ResolverConfig:
    """The settings in `/etc/resolv.conf`.

    Attributes:
        servers: to ask, in this order.
        search: domains that a short name may belong to.
        dots_min: a name with so many dots is looked up as it is before the domains are tried.
    """

    servers: tuple[Endpoint, ...]
    search: tuple[str, ...] = ()
    dots_min: int = 1

    @classmethod
    def parse(cls, text: str, *, hostname: str = "") -> "ResolverConfig":
        """Reads the file's text; omitted settings have the system's defaults, lines that make no sense are skipped.

        Args:
            hostname: of this machine; its domain is searched when the file names none.
        """
        servers: list[Endpoint] = []
        search = tuple(filter(None, [hostname.partition(".")[2]]))
        dots_min = 1
        for line in text.splitlines():
            keyword, *values = line.split("#")[0].split(";")[0].split() or [""]
            if keyword == "nameserver" and values and is_address(values[0]):
                servers.append(Endpoint(values[0], _DNS_PORT))
            elif keyword in ("search", "domain") and values:
                search = tuple(value.rstrip(".") for value in values if value.rstrip("."))
            elif keyword == "options":
                dots = [value[6:] for value in values if value.startswith("ndots:") and value[6:].isdecimal()]
                dots_min = min(int(dots[-1]), _DOTS_MIN_LIMIT) if dots else dots_min
        return cls(tuple(servers[:SERVERS_MAX]) or (Endpoint("127.0.0.1", _DNS_PORT),), search, dots_min)

    def full_names(self, name: str) -> list[str]:
        """The names that a name may stand for, the likeliest first; one that ends with a dot is meant as it is."""
        if name.endswith("."):
            return [name]
        longer = [f"{name}.{domain}" for domain in self.search if len(name) + len(domain) < _NAME_SIZE_MAX]
        return [name, *longer] if name.count(".") >= self.dots_min else [*longer, name]


async def look_up_service(
    name: str, *, server: Endpoint | None = None, timeout_s: float = LOOKUP_TIMEOUT_S
) -> list[ServiceRecord]:
    """The SRV records of a service.

    An answer has to come from a server that was asked, to a port and with a number that were chosen at random.

    Args:
        server: to ask, for this name alone; None takes the servers and the search list of `/etc/resolv.conf`.
        timeout_s: how long to wait for the answer about one name.

    Returns:
        The records; none if the name exists and offers nothing.

    Raises:
        TimeoutError: no answer.
        OSError: no server can be reached.
        DecodeError: the name does not exist, or no server gives an answer that can be used.
    """
    if server is None:
        config = await asyncio.get_running_loop().run_in_executor(None, _system_config)
    else:
        config = ResolverConfig((server,))
    problem: ServerError | None = None
    for full_name in config.full_names(name):
        try:
            if records := await _ask_servers(full_name, config.servers, timeout_s=timeout_s):
                return records
        except ServerError as error:
            if error.code != NO_SUCH_NAME:
                raise
            problem = error
    if problem is not None:
        raise problem
    return []


def _system_config() -> ResolverConfig:
    text = ""
    with contextlib.suppress(FileNotFoundError):
        text = _RESOLVER_FILE.read_text(encoding="utf-8", errors="replace")
    return ResolverConfig.parse(text, hostname=socket.gethostname())


def is_address(text: str) -> bool:
    """Whether a text is an IP address, and no name."""
    try:
        ipaddress.ip_address(text)
    except ValueError:
        return False
    return True


async def _ask_servers(name: str, servers: tuple[Endpoint, ...], *, timeout_s: float) -> list[ServiceRecord]:
    """The first answer of any server; those that were asked earlier may still give it."""
    loop = asyncio.get_running_loop()
    end_s = loop.time() + timeout_s
    patience_s = timeout_s / (_ROUNDS * len(servers))
    attempts = [(server, round_ == 0) for round_ in range(_ROUNDS) for server in servers]
    asked: set[asyncio.Task[list[ServiceRecord]]] = set()
    problem: BaseException = TimeoutError(f"no answer from {', '.join(str(server) for server in servers)}")
    try:
        while (attempts or asked) and (left_s := end_s - loop.time()) > 0:
            if attempts:
                server, is_extended = attempts.pop(0)
                asked.add(loop.create_task(_ask(name, server, is_extended=is_extended)))
                left_s = min(left_s, patience_s)
            done, asked = await asyncio.wait(asked, timeout=left_s, return_when=asyncio.FIRST_COMPLETED)
            for answer in done:
                error = answer.exception()
                if error is None:
                    return answer.result()
                problem = error
                if isinstance(error, ServerError) and error.code == NO_SUCH_NAME:
                    raise error
    finally:
        for each in asked:
            each.cancel()
        await asyncio.gather(*asked, return_exceptions=True)
    raise problem


async def _ask(name: str, server: Endpoint, *, is_extended: bool) -> list[ServiceRecord]:
    """One question to one server."""
    number = secrets.randbits(16)
    question = encode_question(name, number=number, is_extended=is_extended)
    answer = await _by_packet(question, server)
    if is_truncated(answer):
        # Without TCP, the records that did fit are better than none.
        with contextlib.suppress(OSError, EOFError):
            answer = await _by_stream(question, server)
    return decode_answer(answer, name=name, number=number)


async def _by_packet(question: bytes, server: Endpoint) -> bytes:
    client = _Client(question)
    transport, _ = await asyncio.get_running_loop().create_datagram_endpoint(
        lambda: client, remote_addr=(server.host, server.port)
    )
    try:
        transport.sendto(question)
        return await client.answer
    finally:
        transport.close()


async def _by_stream(question: bytes, server: Endpoint) -> bytes:
    reader, writer = await asyncio.open_connection(server.host, server.port)
    try:
        writer.write(len(question).to_bytes(2, "big") + question)
        return await reader.readexactly(int.from_bytes(await reader.readexactly(2), "big"))
    finally:
        writer.transport.abort()


class _Client(asyncio.DatagramProtocol):
    """Waits for one answer; the socket is connected, so only the server's packets arrive."""

    def __init__(self, question: bytes) -> None:
        self._number = question[:2]
        self.answer: asyncio.Future[bytes] = asyncio.get_running_loop().create_future()

    def datagram_received(self, data: bytes, addr: object) -> None:
        """Takes the packet whose number is that of the question."""
        if data[:2] == self._number and not self.answer.done():
            self.answer.set_result(data)

    def error_received(self, exc: Exception) -> None:
        """The server's port is closed."""
        if not self.answer.done():
            self.answer.set_exception(exc)

"""Looks up SRV records (RFC 2782) with dnspython, because the standard library resolves only addresses.

The servers and the search list come from the system's configuration, so in a Kubernetes pod `_gossip._udp.mesh` finds
the service `mesh` of the pod's own namespace.
"""

import asyncio
import socket
from dataclasses import dataclass
from typing import Final

import dns.asyncresolver
import dns.exception
import dns.name
import dns.nameserver
import dns.resolver

from gossip.identity import Endpoint

LOOKUP_TIMEOUT_S: Final = 3.0

RECORDS_MAX: Final = 256
"""The number of records taken from one response, which equals the limit on candidates."""

_PACKET_BYTES: Final = 1_232
"""The largest response that may come by UDP. Larger packets are fragmented on common paths, and often lost."""


@dataclass(frozen=True, slots=True)
class ServiceRecord:
    """Where a service is offered. Priority and weight are omitted because all nodes are equally good contacts."""

    target: str
    port: int


async def look_up_service(
    name: str, *, server: Endpoint | None = None, timeout_s: float = LOOKUP_TIMEOUT_S
) -> list[ServiceRecord]:
    """Returns the SRV records of a service; the list is empty if the name exists and has no such records.

    Args:
        name: the service's DNS name.
        server: the name server to ask; None uses the system's servers and search list.
        timeout_s: for the whole lookup.

    Raises:
        TimeoutError: no server responded.
        OSError: the name does not exist, or no server gave a usable response.
    """
    try:
        resolver = await asyncio.to_thread(system_resolver) if server is None else _resolver_for(server)
        # Two rounds share the timeout. The second omits EDNS, which some servers refuse and some firewalls drop.
        resolver.lifetime = timeout_s / 2
        resolver.timeout = resolver.lifetime / len(resolver.nameservers)
        resolver.use_edns(0, payload=_PACKET_BYTES)
        try:
            return await _resolve(resolver, name)
        except dns.resolver.NoNameservers, dns.exception.Timeout:
            resolver.use_edns(False)
            return await _resolve(resolver, name)
    except dns.exception.Timeout as error:
        raise TimeoutError(str(error)) from None
    except dns.exception.DNSException as error:
        raise socket.gaierror(str(error)) from None


def system_resolver() -> dns.asyncresolver.Resolver:
    """Reads the system's configuration. Without a configured server it uses the local machine, as libc does."""
    try:
        return dns.asyncresolver.Resolver()
    except dns.resolver.NoResolverConfiguration:
        return _resolver_for(Endpoint("127.0.0.1", 53))


def _resolver_for(server: Endpoint) -> dns.asyncresolver.Resolver:
    resolver = dns.asyncresolver.Resolver(configure=False)
    resolver.nameservers = [dns.nameserver.Do53Nameserver(server.host, server.port)]
    resolver.domain = dns.name.root
    return resolver


async def _resolve(resolver: dns.asyncresolver.Resolver, name: str) -> list[ServiceRecord]:
    answer = await resolver.resolve(name, "SRV", search=True, raise_on_no_answer=False)
    # The target "." means that the service is not offered.
    offered = [record for record in answer.rrset or () if record.target != dns.name.root and record.port]
    return [ServiceRecord(record.target.to_text(omit_final_dot=True), record.port) for record in offered[:RECORDS_MAX]]

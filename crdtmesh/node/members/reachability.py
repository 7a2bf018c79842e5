"""Tests at which of this machine's addresses the peers reach it.

A TCP handshake completes only if the peer's response finds its way back. Connecting *from* an address therefore tests
that address, without help from the peer's node. The node moves only on a difference: a peer responds to another
address, and at the same time not to the announced one. A peer that reboots responds to neither, and so changes nothing.
"""

import asyncio
import ipaddress
import socket
from collections.abc import Collection, Sequence
from typing import Final, NamedTuple

import gossip
from crdtmesh.common.networks import is_own_address
from crdtmesh.node.members.own_address import route_source

# Allows for one lost packet, which TCP repeats after a second.
CONNECT_TIMEOUT_S: Final = 1.5
RETEST_AFTER_S: Final = 10.0
# Peers tested at a time. If the address is wrong, most peers show it.
PEERS_AT_ONCE: Final = 4


class Peer(NamedTuple):
    """A node of the cluster.

    Attributes:
        endpoints: its gossip port, at each address that it may have.
        is_present: it is a live member, which a move must not lose.
        is_troubled: there is a sign that it does not reach this node.
    """

    endpoints: frozenset[gossip.Endpoint]
    is_present: bool
    is_troubled: bool


class Reachability:
    """Looks for a better address. It sends nothing if all routes to the peers start at the announced address.

    Args:
        networks_allowed: the networks in which members accept an address; empty for all.
    """

    def __init__(self, networks_allowed: Sequence[str] = ()) -> None:
        self._networks = [ipaddress.ip_network(each) for each in networks_allowed]
        self._tested_s: dict[frozenset[gossip.Endpoint], float] = {}

    async def better_than(self, host: str, peers: Collection[Peer], *, now_s: float) -> str | None:
        """Returns an address that a further peer reaches, as well as all live members that reach `host`, or None.

        Raises:
            OSError: no socket can be opened.
        """
        due = self._take_due(peers, now_s)
        sources = {route_source(each.host, each.port) for peer in due for each in _remote_endpoints(peer)}
        for source in sorted(filter(None, sources - {host})):
            if not (self._is_eligible(source, host) and await _is_better(source, host, due)):
                continue
            # The second test includes all members, and confirms the first.
            if await _is_better(source, host, [peer for peer in peers if peer.is_present or peer in due]):
                return source
        return None

    def _take_due(self, peers: Collection[Peer], now_s: float) -> list[Peer]:
        tested_s = {peer.endpoints: self._tested_s.get(peer.endpoints, -RETEST_AFTER_S) for peer in peers}
        due = [peer for peer in peers if peer.is_troubled and now_s >= tested_s[peer.endpoints] + RETEST_AFTER_S]
        due = sorted(due, key=lambda peer: tested_s[peer.endpoints])[:PEERS_AT_ONCE]
        self._tested_s = tested_s | {peer.endpoints: now_s for peer in due}
        return due

    def _is_eligible(self, source: str, host: str) -> bool:
        address = ipaddress.ip_address(source)
        is_allowed = not self._networks or any(address in network for network in self._networks)
        return is_allowed and address.version == ipaddress.ip_address(host).version


def _remote_endpoints(peer: Peer) -> list[gossip.Endpoint]:
    """Leaves out the addresses that this machine has too, as virtual machines behind separate NATs do."""
    return [each for each in peer.endpoints if not is_own_address(each.host)]


async def _is_better(new: str, old: str, peers: Sequence[Peer]) -> bool:
    at_new, at_old = await asyncio.gather(_peers_that_reach(new, peers), _peers_that_reach(old, peers))
    return bool(at_new - at_old) and not any(peer.is_present for peer in at_old - at_new)


async def _peers_that_reach(source: str, peers: Sequence[Peer]) -> set[Peer]:
    attempts = [(peer, endpoint) for peer in peers for endpoint in _remote_endpoints(peer)]
    results = await asyncio.gather(*(connects(source, endpoint) for _, endpoint in attempts))
    return {peer for (peer, _), is_connected in zip(attempts, results, strict=True) if is_connected}


async def connects(source: str, endpoint: gossip.Endpoint) -> bool:
    """Returns whether a TCP connection from an address of this machine is accepted. Sends no data."""
    with socket.socket(socket.AF_INET6 if ":" in source else socket.AF_INET) as probe:
        probe.setblocking(False)
        try:
            probe.bind((source, 0))
            async with asyncio.timeout(CONNECT_TIMEOUT_S):
                await asyncio.get_running_loop().sock_connect(probe, (endpoint.host, endpoint.port))
        except OSError:
            return False
    return True

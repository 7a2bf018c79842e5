"""When a node on a VPN and a LAN moves to its address on the LAN."""

from unittest.mock import AsyncMock

import pytest

from crdtmesh.node.members import reachability
from crdtmesh.node.members.reachability import RETEST_AFTER_S, Peer, Reachability
from gossip import Endpoint

VPN, LAN = "10.8.0.1", "192.168.1.1"


def peer(*hosts, is_troubled=True):
    return Peer(frozenset(Endpoint(host, 7946) for host in hosts), is_present=True, is_troubled=is_troubled)


def route_source(host, port):
    return LAN if host.startswith("192.") else VPN


@pytest.fixture(autouse=True)
def connects(monkeypatch):
    """By default, a peer responds only within each network."""
    mock = AsyncMock(side_effect=lambda source, endpoint: source == route_source(endpoint.host, endpoint.port))
    monkeypatch.setattr(reachability, "connects", mock)
    monkeypatch.setattr(reachability, "route_source", route_source)
    monkeypatch.setattr(reachability, "is_own_address", {VPN, LAN}.__contains__)
    return mock


@pytest.mark.parametrize(
    ("expected", "peers"),
    [
        pytest.param(LAN, [peer("192.168.1.2")], id="peer on the LAN"),
        pytest.param(LAN, [peer(VPN, "192.168.1.2")], id="peer with our address"),
        pytest.param(None, [peer("10.8.0.2", "192.168.1.2")], id="peer on both"),
        pytest.param(LAN, [peer("192.168.1.2"), peer("10.8.0.3", "192.168.1.3")], id="only the LAN has all"),
        pytest.param(None, [peer("192.168.1.2"), peer("10.8.0.3", is_troubled=False)], id="no network has all"),
    ],
)
async def test_node_moves_only_to_gain_a_peer_without_losing_one(expected, peers):
    assert expected == await Reachability().better_than(VPN, peers, now_s=0)


@pytest.mark.parametrize("responds", [False, True])
async def test_node_stays_if_its_peer_is_down_or_reaches_both_addresses(connects, responds):
    connects.side_effect = lambda source, endpoint: responds

    assert await Reachability().better_than(VPN, [peer("192.168.1.2")], now_s=0) is None


async def test_node_stays_within_the_allowed_networks():
    assert await Reachability(["10.0.0.0/8"]).better_than(VPN, [peer("192.168.1.2")], now_s=0) is None


async def test_nothing_is_sent_to_healthy_peers_or_without_another_route(connects):
    await Reachability().better_than(VPN, [peer("10.8.0.2"), peer("192.168.1.3", is_troubled=False)], now_s=0)

    connects.assert_not_called()


async def test_peer_is_tested_again_after_a_pause():
    tests, peers = Reachability(), [peer("192.168.1.2")]

    assert [LAN, None, LAN] == [await tests.better_than(VPN, peers, now_s=at_s) for at_s in (0, 1, RETEST_AFTER_S)]

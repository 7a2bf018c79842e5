"""Discovery on loopback: the static list, and multicast DNS between agents of two clusters."""

import asyncio
import ipaddress
from collections.abc import Callable
from contextlib import AsyncExitStack
from dataclasses import replace

import pytest
from zeroconf import Zeroconf
from zeroconf.asyncio import AsyncServiceInfo

import gossip
from gossip import Agent, AgentConfig, Announcement, Endpoint, MdnsDiscovery, StaticDiscovery
from gossip.discovery import mdns
from gossip.discovery.interfaces import Interfaces
from gossip.discovery.local_senders import LocalSenders
from gossip.discovery.mdns import SERVICE_TYPE, instance_name
from gossip.identity import address_of

QUICK = replace(gossip.LOCAL, gossip_interval_s=0.02)
LOOPBACK = Endpoint("127.0.0.1", 0)
OWN = Announcement(cluster="shops", node="a", endpoint=Endpoint("127.0.0.1", 7946))


async def until(claim: Callable[[], bool], *, seconds: float = 20.0) -> None:
    async with asyncio.timeout(seconds):
        while not claim():  # noqa: ASYNC110 - what is waited for happens in other sockets' time
            await asyncio.sleep(0.02)


def present(agent: Agent) -> set[str]:
    return {member.name for member in agent.members() if member.is_present}


def agent(name: str, cluster: str, service_type: str) -> Agent:
    discovery = MdnsDiscovery(["127.0.0.1"], service_type=service_type)
    return Agent(AgentConfig(name=name, cluster=cluster, bind=LOOPBACK, swim=QUICK, discoveries=(discovery,)))


async def test_agents_of_one_cluster_find_each_other_by_multicast_and_ignore_others() -> None:
    async with AsyncExitStack() as stack:
        start = stack.enter_async_context
        stranger = await start(agent("x", "other", "_gossiptest._tcp.local."))
        agents = [await start(agent(name, "shops", "_gossiptest._tcp.local.")) for name in "abc"]

        await until(lambda: all(present(each) == {"a", "b", "c"} for each in agents))
        assert {"x"} == present(stranger)


async def test_a_newcomer_finds_a_running_node_without_waiting_for_its_own_registration() -> None:
    async with agent("a", "shops", "_gossiptest2._tcp.local.") as first:
        await asyncio.sleep(1.5)  # mDNS registration probes for a second of real time
        async with agent("b", "shops", "_gossiptest2._tcp.local.") as second:
            await until(lambda: {"a", "b"} == present(first) == present(second), seconds=0.9)


async def test_every_socket_drops_packets_from_other_networks() -> None:
    discovery = MdnsDiscovery(("127.0.0.1",))
    await discovery.start(Announcement(cluster="c", node="a", endpoint=Endpoint("127.0.0.1", 1)), lambda *_, **__: None)
    try:
        readers = discovery._zeroconf.zeroconf.engine.readers
        assert {LocalSenders} == {type(reader.transport.get_protocol()) for reader in readers}
    finally:
        await discovery.close()


async def test_closing_while_registering_is_clean() -> None:
    discovery = MdnsDiscovery(["127.0.0.1"])
    await discovery.start(OWN, lambda endpoint: None)
    await discovery.close()
    await discovery.close()


async def test_a_node_that_can_send_to_nobody_says_so(caplog: pytest.LogCaptureFixture) -> None:
    discovery = MdnsDiscovery(["192.0.2.7"])  # this machine does not have this address
    await discovery.start(replace(OWN, endpoint=Endpoint("192.0.2.7", 7946)), lambda endpoint: None)
    await until(lambda: discovery.trouble is not None)
    await discovery.close()

    assert "192.0.2.7" in str(discovery.trouble)
    assert 1 == sum("discovery.mute" in record.message for record in caplog.records)


def test_node_with_another_ip_version_is_reported_once_and_not_contacted(caplog: pytest.LogCaptureFixture) -> None:
    discovery = MdnsDiscovery()
    discovery._announcement = OWN
    discovery._used = Interfaces({}, (ipaddress.ip_network("fd00::/64"), ipaddress.ip_network("127.0.0.0/8")))
    found = {
        address: AsyncServiceInfo(
            SERVICE_TYPE, f"b.{SERVICE_TYPE}", 7946, properties={"cluster": "shops"}, addresses=[address_of(address)]
        )
        for address in ("fd00::2", "127.0.0.2")
    }

    assert [[], []] == [discovery._candidates_in(found["fd00::2"]) for _ in range(2)]
    assert [Endpoint("127.0.0.2", 7946)] == discovery._candidates_in(found["127.0.0.2"])
    assert 1 == sum("other_ip_version" in record.message for record in caplog.records)


async def test_a_list_is_offered_with_names_resolved() -> None:
    found: list[Endpoint] = []
    discovery = StaticDiscovery([Endpoint("127.0.0.1", 1), Endpoint("localhost", 2)])
    await discovery.start(OWN, found.append)
    await until(lambda: Endpoint("127.0.0.1", 1) in found and any(e.port == 2 for e in found))
    await discovery.close()

    assert all(e.host in ("127.0.0.1", "::1") for e in found)


def test_an_interface_must_be_an_address_and_a_service_type_well_formed() -> None:
    with pytest.raises(gossip.ConfigError, match="IP address"):
        MdnsDiscovery(["eth0"])
    with pytest.raises(gossip.ConfigError, match="service type"):
        MdnsDiscovery(service_type="crdtmesh")


def test_instance_names_are_labels_and_differ_between_clusters() -> None:
    long = instance_name("shops", "näme." * 40)

    assert 63 >= len(long)
    assert "." not in long
    assert instance_name("a", "n") != instance_name("b", "n")


async def test_nodes_meet_although_all_their_first_packets_were_lost(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(mdns, "QUERY_INTERVAL_S", (0.1, 0.2))
    send, repeating = Zeroconf.async_send, set()

    def send_late(self, packet, *destination, **options) -> None:
        if packet.is_query() and (destination or packet.authorities):  # the library's own queries and probes
            return
        if packet.is_query():
            repeating.add(self)
        if len(repeating) == 2:
            send(self, packet, *destination, **options)

    monkeypatch.setattr(Zeroconf, "async_send", send_late)
    first, second = (agent(name, "shops", "_gossiptest5._tcp.local.") for name in "ab")
    async with first, second:
        await until(lambda: "b" in present(first))


def test_aliases_are_offered_only_on_a_local_network_and_if_this_machine_lacks_them() -> None:
    sender, receiver = (MdnsDiscovery(uses_aliases=True) for _ in range(2))
    sender._used = Interfaces({"127.0.0.1": 1, "10.8.0.2": 2, "10.9.0.2": 3, "10.1.0.2": 4, "10.1.7.1": 5}, ())
    receiver._used = Interfaces({"10.1.7.1": 2}, tuple(map(ipaddress.ip_network, ("10.1.0.0/16", "127.0.0.0/8"))))
    receiver._announcement = OWN
    other = replace(OWN, node="b", endpoint=Endpoint("10.8.0.2", 7946))

    assert [Endpoint("10.1.0.2", 7946)] == receiver._aliases_in(sender._record(other, f"b.{SERVICE_TYPE}"))
    assert [] == receiver._aliases_in(sender._record(replace(other, cluster="other"), f"b.{SERVICE_TYPE}"))

"""The probe of a peer's machine on real sockets. A blocked link stands for a peer whose process does not read."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import pytest

from crdtmesh.links import machine_probe
from crdtmesh.links.tcp import Connection
from tests.contract.link_nodes import Node, Office, eventually, running


@asynccontextmanager
async def linked(prober: Node, peer: Node) -> AsyncIterator[Connection]:
    """Yields the peer's end of the link."""
    async with running(prober, peer):
        prober.knows(peer)
        peer.knows(prober)
        await prober.linked()
        await peer.linked()
        link = peer.manager._peers[prober.name].link
        try:
            yield link
        finally:
            link.cut(is_cut=False)


def drop_new_connections(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """Lets every further probe go unanswered, and returns the list to which their hosts are added."""
    hosts: list[str] = []

    async def dial(_protocol: object, host: str, _port: int, *, timeout_s: float) -> None:
        hosts.append(host)
        await asyncio.sleep(timeout_s)
        raise TimeoutError

    monkeypatch.setattr(machine_probe, "dial", dial)
    return hosts


@pytest.fixture(autouse=True)
def _patient_probe(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(machine_probe, "_PROBING_S_MAX", 60.0)  # a busy machine may need longer than production allows


async def test_stalled_peer_with_tls_accepts_probes_and_keeps_its_link(tmp_path: Path) -> None:
    office = Office(tmp_path)
    a, b = Node("a", security=office.security("a"), is_probing=True), Node("b", security=office.security("b"))
    async with linked(a, b) as link:
        link.cut(is_cut=True)
        await eventually(lambda: b.manager.counters.connections_accepted >= 4)

        assert not any(silence and silence.is_unreachable for silence in a.silences)
        assert [] == a.downs
        assert [] == b.downs


async def test_unreachable_machine_is_reported_until_its_next_byte(monkeypatch: pytest.MonkeyPatch) -> None:
    a, b = Node("a", is_probing=True), Node("b")
    async with linked(a, b) as link:
        await eventually(lambda: b.manager.counters.connections_accepted >= 2)
        attempts = drop_new_connections(monkeypatch)
        link.cut(is_cut=True)
        await eventually(lambda: any(silence and silence.is_unreachable for silence in a.silences))
        assert len(attempts) >= machine_probe.ATTEMPTS

        link.cut(is_cut=False)
        await eventually(lambda: a.silences[-1] is None)


async def test_machine_whose_port_has_never_accepted_a_probe_is_not_reported(monkeypatch: pytest.MonkeyPatch) -> None:
    attempts = drop_new_connections(monkeypatch)
    a, b = Node("a", is_probing=True, keepalive_interval_s=0.5), Node("b")
    async with linked(a, b) as link:
        link.cut(is_cut=True)
        await eventually(lambda: bool(a.silences))

        assert not a.silences[0].is_unreachable
        assert 1 == len(attempts)


async def test_link_that_has_dropped_out_is_only_silent_the_next_time(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(machine_probe, "_DROPOUT_NS_MAX", 60 * 10**9)
    a, b = Node("a", is_probing=True), Node("b")
    async with linked(a, b) as link:
        await eventually(lambda: b.manager.counters.connections_accepted >= 2)
        attempts = drop_new_connections(monkeypatch)
        link.cut(is_cut=True)
        await eventually(lambda: len(attempts) >= machine_probe.ATTEMPTS)
        link.cut(is_cut=False)
        await eventually(lambda: a.manager.unsteady.peers() == ["b"])

        a.silences.clear()
        attempts.clear()
        link.cut(is_cut=True)
        await eventually(lambda: len(attempts) > machine_probe.ATTEMPTS)
        assert not any(silence and silence.is_unreachable for silence in a.silences)

"""The join list."""

import asyncio
import socket

import pytest

from gossip.discovery.static import Seeds
from gossip.identity import Endpoint


async def test_unresolvable_name_is_reported_each_time_and_logged_once(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    known: dict[str, str] = {}

    async def look_up(host: str, port: int, **_: object) -> list[tuple[object, ...]]:
        if host not in known:
            raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")
        return [(socket.AF_INET, socket.SOCK_DGRAM, 17, "", (known[host], port))]

    monkeypatch.setattr(asyncio.get_running_loop(), "getaddrinfo", look_up)
    told: list[tuple[Endpoint, str]] = []
    hall = Endpoint("hall", 7946)
    seeds = Seeds([hall], on_unresolved=lambda *failed: told.append(failed))
    for _ in range(3):
        assert [] == await seeds.addresses()
    assert [(hall, "Name or service not known")] * 3 == told
    assert 1 == caplog.text.count("discovery.unresolved")

    known["hall"] = "192.0.2.1"
    assert [Endpoint("192.0.2.1", 7946)] == await seeds.addresses()
    known.clear()
    await seeds.addresses()
    assert 2 == caplog.text.count("discovery.unresolved"), "logged again, because the name resolved in between"


async def test_name_that_dns_cannot_encode_does_not_hide_the_other_seeds() -> None:
    failed: list[Endpoint] = []
    invalid, valid = Endpoint(".mesh.example", 7946), Endpoint("127.0.0.1", 7946)
    seeds = Seeds([invalid, valid], on_unresolved=lambda endpoint, _: failed.append(endpoint))

    assert [valid] == await seeds.addresses()
    assert [invalid] == failed

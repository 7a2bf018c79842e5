import asyncio
import ipaddress
import socket

import pytest

from crdtmesh.common.networks import AllowedNetwork, address_failure, listening


@pytest.mark.parametrize(
    ("text", "address", "ports"),
    [
        ("10.0.0.0/8", "10.1.2.3", (1, 8090, 65_535)),
        ("10.0.0.7", "10.0.0.7", (8090,)),
        ("10.0.0.0/8:8090", "10.1.2.3", (8090,)),
        ("10.0.0.0/8:8090-8099", "10.1.2.3", (8090, 8095, 8099)),
        ("fd00::/8", "fd00::1", (1, 65_535)),
        ("[fd00::/8]", "fd00::1", (8090,)),
        ("[fd00::/8]:8090", "fd00::1", (8090,)),
        ("fd00::8:8090", "fd00::8:8090", (1,)),
    ],
)
def test_an_entry_covers_its_network_and_ports(text: str, address: str, ports: tuple[int, ...]) -> None:
    entry = AllowedNetwork.parse(text)

    assert [True] * len(ports) == [entry.covers(ipaddress.ip_address(address), port) for port in ports]


@pytest.mark.parametrize(
    ("text", "address", "port"),
    [
        ("10.0.0.0/8", "11.0.0.1", 8090),
        ("10.0.0.0/8", "::ffff:10.0.0.1", 8090),
        ("10.0.0.0/8:8090", "10.0.0.1", 8089),
        ("10.0.0.0/8:8090-8099", "10.0.0.1", 8100),
        ("fd00::/8", "10.0.0.1", 8090),
    ],
)
def test_an_entry_covers_nothing_else(text: str, address: str, port: int) -> None:
    assert not AllowedNetwork.parse(text).covers(ipaddress.ip_address(address), port)


@pytest.mark.parametrize(
    "text",
    [
        "",
        "app",
        "app:8090",
        "10.0.0.1/8",
        "10.0.0.0/33",
        "10.0.0.0/8:",
        "10.0.0.0/8:0",
        "10.0.0.0/8:65536",
        "10.0.0.0/8:2-1",
        "[fd00::/8",
        "[fd00::/8]:x",
        "[10.0.0.0/8]x",
    ],
)
def test_invalid_network_is_refused(text: str) -> None:
    with pytest.raises(ValueError):  # noqa: PT011 - any reason will do
        AllowedNetwork.parse(text)


async def test_port_in_use_is_reported_without_its_address() -> None:
    taken = socket.create_server(("127.0.0.1", 0))
    with taken, pytest.raises(OSError, match="address already in use") as failed:
        await asyncio.start_server(lambda _, __: None, *taken.getsockname())

    assert "Address already in use" == address_failure(failed.value)


def test_non_system_error_keeps_its_own_message() -> None:
    assert "no such name" == address_failure(socket.gaierror(socket.EAI_NONAME, "no such name"))
    assert "nothing to bind" == address_failure(OSError("nothing to bind"))


@pytest.mark.parametrize(("has_ipv6", "reached"), [(True, ["127.0.0.1", "::1"]), (False, ["127.0.0.1"])])
def test_all_addresses_are_those_of_both_families(
    monkeypatch: pytest.MonkeyPatch, has_ipv6: bool, reached: list[str]
) -> None:
    monkeypatch.setattr(socket, "has_dualstack_ipv6", lambda: has_ipv6)

    with listening("::", 0) as server:
        for host in reached:
            socket.create_connection((host, server.getsockname()[1]), timeout=5).close()

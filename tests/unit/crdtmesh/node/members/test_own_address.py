"""Which address a node advertises after its machine's address changes."""

import ipaddress
from pathlib import Path

import pytest

from crdtmesh.config.settings import NodeConfig
from crdtmesh.errors import ConfigError
from crdtmesh.node.members import own_address, remembered_peers
from crdtmesh.node.members.own_address import OwnAddress, addresses, guess_address, other_addresses, successor
from crdtmesh.persistence.node_files import NodeFiles

BEFORE = {"127.0.0.1": "lo", "192.168.1.10": "eth0", "172.17.0.1": "docker0", "fe80::1": "eth0"}


def test_the_address_stays_while_the_machine_has_it() -> None:
    assert "192.168.1.10" == successor("192.168.1.10", "eth0", {"192.168.1.9": "eth0", **BEFORE})
    assert "127.0.0.2" == successor("127.0.0.2", None, BEFORE), "a loopback alias is kept too"


def test_the_next_lease_of_the_same_interface_is_followed() -> None:
    now = {"172.17.0.1": "docker0", "fe80::1": "eth0", "192.168.1.77": "eth0"}

    assert "192.168.1.77" == successor("192.168.1.10", "eth0", now)


def test_no_other_interface_is_taken_while_the_cable_is_out() -> None:
    assert successor("192.168.1.10", "eth0", {"127.0.0.1": "lo", "172.17.0.1": "docker0", "fe80::1": "eth0"}) is None


def test_the_addresses_of_this_machine_are_known_with_their_interfaces() -> None:
    assert "lo" == addresses()["127.0.0.1"]


def test_an_address_of_another_machine_is_refused_by_its_setting() -> None:
    OwnAddress(NodeConfig(bind="0.0.0.0", advertise="127.0.0.1", api_bind="127.0.0.1"))
    with pytest.raises(ConfigError, match=r"^bind: 192\.0\.2\.1 is no address of this machine, which has .*--bind"):
        OwnAddress(NodeConfig(bind="192.0.2.1"))
    with pytest.raises(ConfigError, match=r"^api_bind: 192\.0\.2\.1 is no address"):
        OwnAddress(NodeConfig(api_bind="192.0.2.1"))


@pytest.mark.parametrize("version", [4, 6])
def test_advertised_address_is_guessed_or_requested(version: int) -> None:
    found = {ipaddress.ip_address(address) for address in addresses()}
    reachable = {each for each in found if each.version == version and not (each.is_loopback or each.is_link_local)}

    if reachable:
        assert ipaddress.ip_address(guess_address(version)) in reachable
    else:
        with pytest.raises(ConfigError, match="--advertise"):
            guess_address(version)


def test_without_a_gateway_an_interface_that_is_up_gives_the_address(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name, state in (("docker0", "up"), ("eth0", "up"), ("eth1", "down")):
        (tmp_path / name).mkdir()
        (tmp_path / name / "operstate").write_text(f"{state}\n")
    (tmp_path / "docker0" / "bridge").mkdir()
    monkeypatch.setattr(own_address, "_INTERFACES", tmp_path)
    monkeypatch.setattr(own_address, "_from_route", lambda version: None)
    known = {"127.0.0.1": "lo", "10.9.9.9": "eth1", **BEFORE, "169.254.3.3": "eth0", "fd00::4": "eth0"}
    monkeypatch.setattr(own_address, "addresses", lambda: known)

    assert ["192.168.1.10", "fd00::4"] == [guess_address(4), guess_address(6)]
    del known["192.168.1.10"]
    assert "169.254.3.3" == guess_address(4)


def test_a_machine_with_the_other_ip_version_alone_is_told_how_to_use_it(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(own_address, "_from_route", lambda version: None)
    monkeypatch.setattr(own_address, "addresses", lambda: {"127.0.0.1": "lo", "fd00::4": "eth0"})

    with pytest.raises(ConfigError, match="set bind to ::"):
        guess_address(4)


class Network:
    """The interfaces of a machine that runs containers, and the source address of its default route."""

    def __init__(self) -> None:
        self.known = {"127.0.0.1": "lo"}
        self.routed: str | None = None


@pytest.fixture
def network(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Network:
    made = Network()
    (tmp_path / "docker0/bridge").mkdir(parents=True)
    monkeypatch.setattr(own_address, "_INTERFACES", tmp_path)
    monkeypatch.setattr(own_address, "_from_route", lambda version: made.routed)
    monkeypatch.setattr(own_address, "addresses", lambda: made.known)
    monkeypatch.setattr(own_address, "is_here", made.known.__contains__)
    return made


@pytest.mark.parametrize("bind", ["0.0.0.0", "192.168.1.10", "192.168.1.7/24", "eth0"])
def test_only_a_node_with_data_starts_without_an_address(network: Network, bind: str) -> None:
    with pytest.raises(ConfigError):
        OwnAddress(NodeConfig(bind=bind))
    own = OwnAddress(NodeConfig(bind=bind), has_data=True)
    assert own.is_missing
    assert own.best(knows_peers=False) is None

    network.known.update(BEFORE)
    assert "192.168.1.10" == own.best(knows_peers=False)


@pytest.mark.parametrize("routed", [None, "192.168.1.10"])
@pytest.mark.parametrize("early", [{"172.17.0.1": "docker0"}, {"169.254.3.3": "eth0"}])
def test_node_leaves_a_makeshift_address_when_dhcp_responds(network: Network, early: dict, routed: str | None) -> None:
    network.known.update(early)
    own = OwnAddress(NodeConfig(bind="0.0.0.0"))
    network.known.update(BEFORE)
    network.routed = routed

    assert "192.168.1.10" == own.best(knows_peers=True)


def test_node_follows_a_new_default_route_only_if_it_knows_no_peer(network: Network) -> None:
    network.known.update(BEFORE)
    own = OwnAddress(NodeConfig(bind="0.0.0.0"))
    network.known["10.8.0.2"] = "tun0"
    network.routed = "10.8.0.2"

    assert "192.168.1.10" == own.best(knows_peers=True)
    assert "10.8.0.2" == own.best(knows_peers=False)


@pytest.mark.parametrize("bind", ["192.168.1.0/24", "eth0"])
def test_subnet_or_interface_excludes_other_networks(network: Network, bind: str) -> None:
    network.known.update({"10.8.0.2": "tun0", **BEFORE})
    network.routed = "10.8.0.2"
    own = OwnAddress(NodeConfig(bind=bind))
    assert "192.168.1.10" == own.listen_host

    del network.known["192.168.1.10"]
    assert own.best(knows_peers=False) is None
    network.known["192.168.1.77"] = "eth0"
    assert "192.168.1.77" == own.best(knows_peers=False)


def test_node_stays_on_a_bridge_that_its_peers_need(network: Network) -> None:
    network.known.update(BEFORE)
    own = OwnAddress(NodeConfig(bind="0.0.0.0"))
    own.moved("172.17.0.1", is_proven=True)

    assert "172.17.0.1" == own.best(knows_peers=False)


def test_other_cards_are_offered_only_if_the_settings_name_no_address(network: Network) -> None:
    network.known.update({"10.8.0.2": "tun0", **BEFORE})

    assert ["192.168.1.10"] == other_addresses(NodeConfig(bind="0.0.0.0"), "10.8.0.2")
    assert [] == other_addresses(NodeConfig(bind="0.0.0.0", advertise="10.8.0.2"), "10.8.0.2")
    assert [] == other_addresses(NodeConfig(bind="tun0"), "10.8.0.2")


@pytest.mark.parametrize(
    ("bind", "proven", "expected"),
    [
        ("0.0.0.0", "192.168.1.10", "192.168.1.10"),
        ("0.0.0.0", "192.168.1.99", "10.8.0.2"),
        ("tun0", "192.168.1.10", "10.8.0.2"),
    ],
)
async def test_node_restarts_at_its_proven_address_unless_it_is_gone_or_overridden(
    network: Network, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, bind: str, proven: str, expected: str
) -> None:
    monkeypatch.setattr(remembered_peers, "WRITE_DELAY_S", 0)
    network.known.update({"10.8.0.2": "tun0", **BEFORE})
    network.routed = "10.8.0.2"
    cache = remembered_peers.RememberedPeers(NodeFiles(tmp_path))
    cache.note([("till", "192.168.1.11:7946")], proven_host=proven)
    await cache._task

    own = OwnAddress(NodeConfig(bind=bind))
    own.resume(cache.proven_host())

    assert expected == own.host

from pathlib import Path
from typing import Any

import pytest

from crdtmesh.config.settings import NodeConfig
from crdtmesh.errors import ConfigError


@pytest.mark.parametrize(
    "settings",
    [
        {"name": ""},
        {"name": "a b"},
        {"name": "../etc"},
        {"cluster": "x" * 129},
        {"grpc_port": 65_536},
        {"bind": "localhost"},
        {"join": ("nowhere",)},
        {"join": ("host:0",)},
        {"actors": "no-colon"},
        {"drain_timeout_s": -1.0},
        {"http_port": -1},
        {"user_function_port": 0},
        {"callback_allow": ("app:8090",)},
        {"callback_allow": ("10.0.0.1/8",)},
        {"callback_allow": ("10.0.0.0/8:0",)},
        {"callback_allow": ("10.0.0.0/8:9-8",)},
        {"origin_allow": ("*",)},
        {"origin_allow": ("shop.example",)},
        {"origin_allow": ("https://shop.example/",)},
        {"origin_allow": ("https://Shop.example",)},
    ],
)
def test_a_value_that_can_not_be_used_is_refused(settings: dict[str, Any]) -> None:
    with pytest.raises(ConfigError):
        NodeConfig(**settings)


@pytest.mark.parametrize("setting", ["socket", "http_socket"])
def test_overlong_socket_path_fails_only_when_it_is_opened(setting: str) -> None:
    settings: dict[str, Any] = {setting: Path("/" + "x" * 107)}
    config = NodeConfig(**settings)
    with pytest.raises(ConfigError, match="108 bytes"):
        config.require_sockets()


def test_the_api_stays_on_loopback_when_peers_do_not() -> None:
    assert "127.0.0.1" == NodeConfig(bind="192.168.1.10").api_address
    assert "127.0.0.5" == NodeConfig(bind="127.0.0.5").api_address


def test_the_dump_shows_what_is_in_force(tmp_path: Path) -> None:
    dump = NodeConfig(data_dir=tmp_path).dump()

    assert str(tmp_path / "run" / "node.sock") == dump["socket"]
    assert "127.0.0.1" == dump["api_bind"]


@pytest.mark.parametrize("rule", ["x", "x=", "x=5 parsecs", "=5s", "x=0s"])
def test_invalid_ttl_is_refused_with_an_example(rule: str) -> None:
    with pytest.raises(ConfigError, match="--ttl or CRDTMESH_TTL"):
        NodeConfig(ttl=(rule,))


def test_spaces_around_the_separator_of_a_rule_are_ignored() -> None:
    assert (("session/*", 1_800_000), ("a b", 1_000)) == NodeConfig(ttl=("session/* = 30 min", "a b=1s")).ttl_rules
    assert (("cache/*", -1),) == NodeConfig(durability=("cache/* = none",)).durability_rules


@pytest.mark.parametrize("rules", ["a/*=30m;b/*=2h", "a/* = 30 min; b/* = 2 h", "a/*=30m\nb/*=2h"])
def test_rules_without_commas_are_not_read_as_one_pattern(rules: str) -> None:
    with pytest.raises(ConfigError, match="put commas between them"):
        NodeConfig(ttl=(rules,))
    assert (("a=5;b=red;*", 1_000),) == NodeConfig(ttl=("a=5;b=red;*=1s",)).ttl_rules


@pytest.mark.parametrize("network", ["lan", "10.0.0.1/8", "10.0.0.*"])
def test_invalid_member_network_is_refused_with_its_setting(network: str) -> None:
    with pytest.raises(ConfigError, match=r"expected a network such as 10\.0\.0\.0/8.*--gossip-allow"):
        NodeConfig(gossip_allow=(network,))


def test_members_without_commas_get_a_corrected_example() -> None:
    with pytest.raises(ConfigError, match=r"for example 192\.168\.1\.10:7946, 192"):
        NodeConfig(join=("10.0.0.1:7946 10.0.0.2:7946",))


def test_invalid_document_level_is_refused() -> None:
    with pytest.raises(ConfigError, match="--document-write or CRDTMESH_DOCUMENT_WRITE"):
        NodeConfig(document_write="some")


def test_invalid_durability_mode_is_refused() -> None:
    with pytest.raises(ConfigError, match="--durability or CRDTMESH_DURABILITY"):
        NodeConfig(durability=("x=fast",))


def test_ipv6_address_without_brackets_gets_a_corrected_example() -> None:
    with pytest.raises(ConfigError, match=r"for example \[fd00::10\]:7946"):
        NodeConfig(join=("fd00::7:7946",))


@pytest.mark.parametrize("host", [".mesh.example", "mesh..example", f"{'x' * 64}.example"])
def test_join_name_that_dns_cannot_encode_is_refused(host: str) -> None:
    # The first is what `$POD.mesh.example` gives if the variable is not set.
    with pytest.raises(ConfigError, match=r"join: .* is not a host name"):
        NodeConfig(join=("10.0.0.1:7946", f"{host}:7946"))
    assert NodeConfig(join=("mesh.example.:7946", "_gossip._udp.mesh:1", "küche.example:7946"))

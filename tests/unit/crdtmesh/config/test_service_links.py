import pytest

from crdtmesh.config.sources import load
from crdtmesh.errors import ConfigError

ADDRESS = "tcp://10.43.1.2:9980"


def links(prefix: str, protocol: str = "TCP") -> dict[str, str]:
    """What the kubelet sets for one Service with a named port."""
    address = ADDRESS.replace("tcp", protocol.lower())
    return {
        f"{prefix}_SERVICE_HOST": "10.43.1.2",
        f"{prefix}_SERVICE_PORT": "9980",
        f"{prefix}_SERVICE_PORT_GRPC": "9980",
        f"{prefix}_PORT": address,
        f"{prefix}_PORT_9980_{protocol}": address,
        f"{prefix}_PORT_9980_{protocol}_PROTO": protocol.lower(),
        f"{prefix}_PORT_9980_{protocol}_PORT": "9980",
        f"{prefix}_PORT_9980_{protocol}_ADDR": "10.43.1.2",
    }


@pytest.mark.parametrize(
    "prefix",
    ["CRDTMESH", "CRDTMESH_GRPC", "CRDTMESH_GOSSIP", "CRDTMESH_SHOP_1", "USER_FUNCTION", "PROXY_HTTP"],
)
@pytest.mark.parametrize("protocol", ["TCP", "UDP"])
def test_variables_of_a_service_change_no_setting(prefix: str, protocol: str) -> None:
    assert load() == load(environment=links(prefix, protocol))


def test_variables_of_a_docker_link_change_no_setting() -> None:
    linked = {"CRDTMESH_NAME": "/web/crdtmesh", "CRDTMESH_ENV_PATH": "/usr/bin", "CRDTMESH_PORT": ADDRESS}
    assert load() == load(environment=linked)


def test_settings_apply_next_to_service_variables_and_typos_are_reported() -> None:
    beside = links("CRDTMESH") | {"CRDTMESH_GRPC_PORT": "19980", "CRDTMESH_NAME": "cellar"}
    config = load(environment=beside)
    assert (19980, "cellar") == (config.grpc_port, config.name)
    with pytest.raises(ConfigError, match="CRDTMESH_GRPC_PORT"):
        load(environment=links("CRDTMESH") | {"CRDTMESH_GRPC_PROT": "19980"})
    with pytest.raises(ConfigError, match="CRDTMESH_PORT"):
        load(environment={"CRDTMESH_PORT": "9980"})

"""The warnings about remote systems and their credentials."""

import datetime as dt
from pathlib import Path
from unittest.mock import Mock

from crdtmesh.config.settings import NodeConfig
from crdtmesh.identity.authority import Authority, new_request
from crdtmesh.identity.names import Name
from crdtmesh.node.remote.credentials import CredentialFiles
from crdtmesh.node.remote.gateway import Gateway
from crdtmesh.node.security.expiry import client_warnings
from tests.unit.crdtmesh.runtime.durable.delivery.sites.sites import Office, Shop

DAY_S = 86_400


def test_backlog_causes_a_warning_once_it_is_a_day_old() -> None:
    shop = Shop(Office())
    node = shop["a"]
    shop.runtime("a").remote_changed("office", "no node answers")
    shop.sell(2)
    gateway = Gateway(NodeConfig(), Mock(runtime=node.runtime, agreed_ms=lambda: node.wall_ms), mesh_key=b"")

    node.advance(23 * 3_600_000)
    assert "the oldest" not in str(list(gateway.warnings()))
    node.advance(2 * 3_600_000)

    assert "2 durable calls wait for remote system 'office', the oldest for 25 hours" in str(list(gateway.warnings()))


def test_expiry_of_a_client_certificate_is_read_from_its_bundle(tmp_path: Path) -> None:
    now = dt.datetime(2030, 1, 1, tzinfo=dt.UTC)
    request = new_request("north")
    holder = Name("home", "caller", "north")
    certificate = Authority.new("home", now=now).sign(request.signing_request, holder, now=now, days=7)
    (tmp_path / "office.client.pem").write_bytes(request.bundle(certificate))
    (tmp_path / "office.pem").write_text("damaged")

    expiries_s = CredentialFiles(tmp_path, "office").expiries_s()

    assert {tmp_path / "office.client.pem": now.timestamp() + 7 * DAY_S} == expiries_s


def test_issuing_node_names_the_client_certificates_that_end_soon() -> None:
    days = {"caller/north": 7, "caller/stolen": 7, "caller/south": 200, "client/gone": -200, "node/till": 7}
    expiries_s = {f"spiffe://home/{name}": (1_000 + left) * DAY_S for name, left in days.items()}

    [warning] = client_warnings(expiries_s, lambda holder: holder.name == "stolen", now_s=1_000 * DAY_S)

    assert ["caller/north"] == [name for name in days if name in warning]

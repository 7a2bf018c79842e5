"""A cluster's first store is refused in plain text on a public network, unless somebody has chosen that."""

from types import SimpleNamespace

import pytest

from crdtmesh.common.database_urls import DatabaseUrl
from crdtmesh.persistence.errors import StoreUnusable
from crdtmesh.persistence.sql.first_store import check_first_store

PRIVATE = "127.0.0.1 10.1.2.3 172.31.0.1 192.168.0.1 100.64.0.1 169.254.0.1 ::1 fe80::1%eth0 fd00::1 ::ffff:10.0.0.1"


def is_refused(plain_address, options="", *, is_encrypted=False):
    connection = SimpleNamespace(plain_address=plain_address, has_unsynced_log=bool)
    try:
        check_first_store(
            connection, DatabaseUrl.parse(f"postgresql://mesh@db/mesh{options}"), is_encrypted=is_encrypted
        )
    except StoreUnusable as error:
        return "sslmode=disable" in str(error)
    return False


@pytest.fixture(autouse=True)
def _no_mode(monkeypatch):
    monkeypatch.delenv("PGSSLMODE", raising=False)


@pytest.mark.parametrize("address", ["192.0.2.10", "172.32.0.1", "2001:db8::1"])
def test_public_address_without_tls_is_refused_unless_chosen_or_encrypted(address, monkeypatch):
    assert is_refused(address)
    assert not is_refused(address, "?sslmode=disable")
    assert not is_refused(address, "?sslmode=prefer")
    assert not is_refused(address, is_encrypted=True)
    monkeypatch.setenv("PGSSLMODE", "disable")
    assert not is_refused(address)


@pytest.mark.parametrize("address", ["", *PRIVATE.split()])
def test_tls_or_a_private_address_is_accepted(address):
    assert not is_refused(address)

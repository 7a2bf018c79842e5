"""Keys are created once, certificates are renewed in time, and nothing that opens stored data is ever replaced."""

from __future__ import annotations

import base64
import datetime as dt
import json

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding

from crdtmesh.controller import credentials
from crdtmesh.controller.credentials import (
    STORAGE_KEY,
    Keys,
    authority_files,
    client_files,
    identity_files,
    store_variables,
)
from crdtmesh.controller.fields import Rejected
from crdtmesh.controller.resources import ActorSystem
from crdtmesh.identity.authority import expiry, node_behind
from crdtmesh.identity.tokens import hash_of

NOW = dt.datetime(2030, 1, 1, tzinfo=dt.UTC)
AUTHORITY = authority_files("shops", {}, now=NOW)
CLIENT = client_files(AUTHORITY, {})
METRICS = client_files(AUTHORITY, {})
KEY = base64.b64encode(bytes(32))
DATABASE = ActorSystem(name="shops", store="postgres", credentials="db")
GIVEN = {"host": b"db\n", "port": b"5432\n", "username": b"shop", "password": b" p w\n", "encryptionKey": KEY + b"\n"}


def identity(existing: dict, *, days: int = 0, pods: int = 3) -> dict[str, bytes]:
    return identity_files(
        "shops", "shop", pods, Keys(AUTHORITY, CLIENT, METRICS), existing, now=NOW + dt.timedelta(days=days)
    )


def name_in(bundle: bytes, authority: dict) -> str:
    der = x509.load_pem_x509_certificates(bundle)[0].public_bytes(Encoding.DER)
    return node_behind(der, authority["authority.pem"], now=NOW).uri


def test_each_ordinal_has_its_own_certificate_and_no_secret_of_the_controller_is_included() -> None:
    files = identity({}, pods=12)

    assert "spiffe://shops/node/shop-11" == name_in(files["shop-11.pem"], AUTHORITY)
    for private in (AUTHORITY["authority.key"], AUTHORITY[credentials.CONTROLLER_TOKEN], CLIENT["token"]):
        assert private not in b"".join(files.values())
    roles = {each["hash"]: each["role"] for each in json.loads(files["tokens.json"])}
    assert "client" == roles[hash_of(CLIENT["token"].decode())]


def test_certificates_stay_until_a_third_of_their_life_is_left() -> None:
    files = identity({}, pods=12)

    assert files == identity(files, days=240)
    assert NOW + dt.timedelta(days=250 + 365) == expiry(identity(files, days=250)["shop-11.pem"])


def test_damaged_certificate_is_replaced_alone() -> None:
    files = identity({})
    renewed = identity({**files, "shop-1.pem": b"damaged"})

    assert ["shop-1.pem"] == [name for name in files if files[name] != renewed[name]]


def test_authority_is_reissued_with_its_key_so_that_certificates_stay_valid() -> None:
    assert AUTHORITY == authority_files("shops", AUTHORITY, now=NOW + dt.timedelta(days=2_900))
    later = authority_files("shops", AUTHORITY, now=NOW + dt.timedelta(days=3_000))

    assert ["authority.pem"] == [name for name in later if later[name] != AUTHORITY[name]]
    assert "spiffe://shops/node/shop-0" == name_in(identity({})["shop-0.pem"], later)


@pytest.mark.parametrize("damage", [{"authority.key": b""}, {"authority.key": b"damaged"}, {"gossip.keys": b"damaged"}])
def test_damaged_authority_is_reported_and_not_replaced(damage: dict) -> None:
    with pytest.raises(Rejected, match="shops/shops-authority"):
        authority_files("shops", {**AUTHORITY, **damage}, now=NOW)


def test_credentials_become_spawns_variables_without_the_newline_of_echo() -> None:
    found = store_variables(DATABASE, GIVEN, {}, has_data=False)

    assert (b"db", b" p w", KEY) == (found["PROXY_DATABASE_HOST"], found["PROXY_DATABASE_SECRET"], found[STORAGE_KEY])


def test_generated_storage_key_is_kept_even_if_encryption_is_no_longer_asked_for() -> None:
    plain = ActorSystem(name="shops")
    first = store_variables(ActorSystem(name="shops", is_encrypted=True), {}, {}, has_data=False)

    assert 32 == len(base64.b64decode(first[STORAGE_KEY]))
    assert first == store_variables(plain, {}, first, has_data=True)
    assert STORAGE_KEY not in store_variables(plain, {}, {}, has_data=False)


@pytest.mark.parametrize(
    ("system", "change", "text"),
    [
        (DATABASE, {"password": b""}, "Secret db has no entry password"),
        (DATABASE, {"port": b"postgres"}, "not a port number"),
        (DATABASE, {"encryptionKey": b"secret"}, "32 bytes in base64"),
        (DATABASE, {"encryptionKey": base64.b64encode(b"x" * 32)}, "differs from the key"),
        (ActorSystem(name="shops"), {}, "the type cannot change"),
    ],
)
def test_store_settings_that_would_not_open_the_data_are_rejected(system: ActorSystem, change: dict, text: str) -> None:
    existing = store_variables(DATABASE, GIVEN, {}, has_data=False)

    with pytest.raises(Rejected, match=text):
        store_variables(system, {**GIVEN, **change}, existing, has_data=True)

"""Fuzz targets for the trust exchange: its message, revocation records, signing requests and renewed certificates."""

from __future__ import annotations

import datetime as dt
import ssl
from contextlib import suppress
from pathlib import Path
from typing import Final

from crdtmesh.common.bind_targets import BindTarget
from crdtmesh.identity import renewal
from crdtmesh.identity.authority import Authority, new_request
from crdtmesh.identity.errors import IdentityError
from crdtmesh.identity.names import Name
from crdtmesh.identity.revocations import RevocationList, encode_records, parse_records
from crdtmesh.identity.trust_messages import TrustMessage
from tests.fuzz.engine import Target

_ISSUED: Final = dt.datetime(2026, 1, 1, tzinfo=dt.UTC)
_NOW_S: Final = _ISSUED.timestamp() + 200 * 86_400
_AUTHORITY: Final = Authority.new("shop", now=_ISSUED)
_HOLDER: Final = Name("shop", "node", "till")
_KEY: Final = new_request("till")
_OWN_FILE: Final = _KEY.bundle(_AUTHORITY.sign(_KEY.signing_request, _HOLDER, now=_ISSUED))
_REQUEST: Final = renewal.signing_request(_OWN_FILE, _HOLDER)


def _signed_list() -> RevocationList:
    signed = RevocationList(Path("never-stored"), "shop", _AUTHORITY.certificate)
    signed.revoke(_AUTHORITY, _HOLDER)
    signed.rotate(_AUTHORITY, bytes(32))
    return signed


_RECORDS: Final = _signed_list().records


def _records(data: bytes) -> None:
    merged = RevocationList(Path("never-stored"), "shop", _AUTHORITY.certificate)
    with suppress(IdentityError):
        merged.merge(parse_records(data.decode("latin-1")))
    assert {*merged.records} <= {*_RECORDS}


def _message(data: bytes) -> None:
    with suppress(IdentityError):
        message = TrustMessage.decode(data)
        assert message == TrustMessage.decode(message.encode())


def _grant(request: bytes) -> bytes:
    return renewal.grant(_AUTHORITY, request, _HOLDER, _OWN_FILE, now_s=_NOW_S, witness_s=_NOW_S)


def _der(pem: bytes) -> bytes:
    """The seeds are DER, because most changes to PEM would only break its base64."""
    return ssl.PEM_cert_to_DER_cert(pem.decode().replace("CERTIFICATE REQUEST", "CERTIFICATE"))


def _signing_request(data: bytes) -> None:
    with suppress(IdentityError):
        _grant(ssl.DER_cert_to_PEM_cert(data).replace("CERTIFICATE", "CERTIFICATE REQUEST").encode())


def _renewed_certificate(data: bytes) -> None:
    with suppress(IdentityError):
        renewal.accept(_OWN_FILE, data, _AUTHORITY.certificate, now_s=_NOW_S)


def _bind(data: bytes) -> None:
    with suppress(ValueError):
        BindTarget.parse(data.decode("utf-8", "replace"))


_MODULES: Final = ("crdtmesh.identity.",)

TARGETS: Final = (
    Target("revocations", _MODULES, lambda: [encode_records(_RECORDS).encode()], _records),
    Target("trust_message", _MODULES, lambda: [TrustMessage(records=_RECORDS, gossip_key=b"k").encode()], _message),
    Target("signing_request", _MODULES, lambda: [_der(_REQUEST)], _signing_request),
    Target("renewed_certificate", _MODULES, lambda: [_der(_grant(_REQUEST))], _renewed_certificate),
    Target("bind", ("crdtmesh.common.bind_targets",), lambda: [b"eth0.7", b"10.0.0.1/8", b"fd00::1"], _bind),
)

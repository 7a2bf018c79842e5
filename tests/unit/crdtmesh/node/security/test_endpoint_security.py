"""The HTTP port trusts the current certificate authority, not the one from startup."""

from __future__ import annotations

import datetime as dt
import ssl
from pathlib import Path
from typing import Final

import pytest

from crdtmesh.config.settings import NodeConfig
from crdtmesh.errors import ConfigError
from crdtmesh.identity.authority import Authority, new_request
from crdtmesh.identity.names import Name, Role
from crdtmesh.node.security.endpoint_security import EndpointSecurity

NOW: Final = dt.datetime.now(dt.UTC)


def issue(authority: Authority, role: Role, name: str, path: Path) -> Path:
    made = new_request(name)
    path.write_bytes(made.bundle(authority.sign(made.signing_request, Name("home", role, name), now=NOW)))
    path.chmod(0o600)
    return path


def is_let_in(certificate: Path, server: ssl.SSLContext) -> bool:
    """Returns whether an in-memory TLS handshake succeeds."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    context.load_cert_chain(certificate)
    here, there = ssl.MemoryBIO(), ssl.MemoryBIO()
    ends = context.wrap_bio(here, there), server.wrap_bio(there, here, server_side=True)
    for _ in range(4):
        for end in ends:
            try:
                end.do_handshake()
            except ssl.SSLWantReadError:
                continue
            except ssl.SSLError:
                return False
    return ends[1].getpeercert() is not None


def test_replaced_authority_locks_out_its_certificates(tmp_path: Path) -> None:
    tmp_path.chmod(0o700)
    old, new = Authority.new("home", now=NOW), Authority.new("home", now=NOW)
    authority, own = tmp_path / "authority.pem", tmp_path / "a.pem"
    authority.write_bytes(old.certificate)
    issue(old, "node", "a", own)
    thief, alice = (issue(by, "operator", name, tmp_path / name) for by, name in ((old, "thief"), (new, "alice")))
    config = NodeConfig(name="a", cluster="home", identity_dir=tmp_path, api_bind="0.0.0.0", api_auth="certificate")
    security = EndpointSecurity(config, authority=authority, certificate=own)
    context = security.http_context
    assert context is not None
    assert [True, False] == [is_let_in(each, context) for each in (thief, alice)]

    authority.write_bytes(new.certificate)
    issue(new, "node", "a", own)
    security.reload_certificates()

    assert [False, True] == [is_let_in(each, context) for each in (thief, alice)]


def test_api_loopback_is_refused_if_the_guarded_address_includes_loopback() -> None:
    with pytest.raises(ConfigError, match="api_loopback"):
        NodeConfig(api_bind="0.0.0.0", api_loopback=True)

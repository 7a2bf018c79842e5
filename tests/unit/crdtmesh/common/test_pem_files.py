"""PEM files that editors or mail programs have re-encoded work like clean files, wherever they are read."""

from __future__ import annotations

import datetime as dt
import ssl
import textwrap
from collections.abc import Callable
from pathlib import Path

import pytest
from cryptography.hazmat.primitives.serialization import BestAvailableEncryption, Encoding, PrivateFormat

from crdtmesh.common.pem_files import load_files, pem
from crdtmesh.common.text_files import UnreadableText
from crdtmesh.identity.authority import Authority, expiry, new_request
from crdtmesh.identity.errors import IdentityError
from crdtmesh.identity.names import Name
from crdtmesh.links.tls import TlsLinks
from crdtmesh.sdk.errors import NotTrusted
from crdtmesh.sdk.transport.connection import Credentials

NOW = dt.datetime.now(dt.UTC)
NAME = Name("test", "node", "a")
AS_SAVED = pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])


def saved(path: Path, pem: bytes, encoding: str) -> Path:
    """Writes a file as a Windows editor would."""
    path.write_bytes(pem.decode().replace("\n", "\r\n").encode(encoding))
    return path


def clean() -> tuple[bytes, bytes]:
    """A node's key and certificate, and two authorities, of which the first one signed it."""
    authority, other = Authority.new("test", now=NOW), Authority.new("test", now=NOW)
    request = new_request("a")
    return request.bundle(authority.sign(request.signing_request, NAME, now=NOW)), (
        authority.certificate + other.certificate
    )


def files(folder: Path, encoding: str) -> tuple[Path, Path]:
    """Writes a trust file with a second, unused authority, and a node's key and certificate."""
    own, trusted = clean()
    return saved(folder / "authority.pem", trusted, encoding), saved(folder / "a.pem", own, encoding)


@AS_SAVED
def test_a_node_reads_its_certificate_and_the_first_authority(tmp_path: Path, encoding: str) -> None:
    authority, certificate = files(tmp_path, encoding)

    TlsLinks(NAME, authority=authority, certificate=certificate)  # the constructor performs a handshake with itself
    assert NOW < expiry(certificate.read_bytes())


@AS_SAVED
def test_a_client_reads_its_certificate(tmp_path: Path, encoding: str) -> None:
    authority, certificate = files(tmp_path, encoding)

    Credentials(authority=authority, certificate=certificate).check()


def test_file_that_contradicts_its_marker_is_named(tmp_path: Path) -> None:
    authority, certificate = files(tmp_path, "utf-8")
    certificate.write_bytes(b"\xef\xbb\xbf\xff" + certificate.read_bytes())

    with pytest.raises(IdentityError, match=r"byte 0xff is no UTF-8.*a\.pem"):
        TlsLinks(NAME, authority=authority, certificate=certificate)
    with pytest.raises(NotTrusted, match=r"a\.pem.*byte 0xff is no UTF-8"):
        Credentials(authority=authority, certificate=certificate).check()


@pytest.mark.parametrize(
    "resaved",
    [
        lambda text: textwrap.indent(text, "    "),
        lambda text: textwrap.indent(text, "> "),
        lambda text: text.replace("\n", "\n\n"),
        lambda text: text.replace("\n", "\r"),
        lambda text: text.replace("\n", "\\n"),
        lambda text: text.replace("\n", " "),
        lambda text: text.replace("-----\n-----", "----------"),
        lambda text: text.replace("-----", "\u2014\u2014-").replace("BEGIN ", "BEGIN\u00a0"),
        lambda text: f"Hello Anna,\nthe key =3D below\n{text.replace('=', '=3D')}\nBest regards",
    ],
    ids=["indented", "quoted", "spaced", "mac", "escaped", "one-line", "cat", "dashes", "mail"],
)
def test_certificate_mangled_in_transit_is_repaired(resaved: Callable[[str], str]) -> None:
    for data in clean():
        assert data == pem(resaved(data.decode()).encode())


def test_indented_second_authority_is_trusted_too(tmp_path: Path) -> None:
    own, trusted = clean()
    first, mark, second = trusted.partition(b"END CERTIFICATE-----\n")
    (tmp_path / "a.pem").write_bytes(own)
    (tmp_path / "authority.pem").write_bytes(first + mark + textwrap.indent(second.decode(), "  ").encode())
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)

    load_files(context, tmp_path / "a.pem", None, tmp_path / "authority.pem")

    assert 2 == len(context.get_ca_certs())


@pytest.mark.parametrize(
    ("spoilt", "said"),
    [
        (lambda own: own[:-40], r"a\.pem: line 6: a whole CERTIFICATE expected"),
        (lambda own: own.partition(b"-----BEGIN CERT")[0][:-40] + own, "line 1: a whole PRIVATE KEY expected"),
        (lambda own: own[own.index(b"-----BEGIN CERT") :], "no private key; name its file by --certificate-key"),
        (lambda own: ssl.PEM_cert_to_DER_cert(own[own.index(b"-----BEGIN CERT") :].decode()), "-inform der"),
        (lambda own: b"", "no line -----BEGIN"),
    ],
    ids=["cut", "twice", "without-key", "der", "empty"],
)
def test_a_file_that_can_not_be_used_says_why(tmp_path: Path, spoilt: Callable[[bytes], bytes], said: str) -> None:
    own, trusted = clean()
    (tmp_path / "a.pem").write_bytes(spoilt(own))
    (tmp_path / "authority.pem").write_bytes(trusted)

    with pytest.raises(IdentityError, match=said):
        TlsLinks(NAME, authority=tmp_path / "authority.pem", certificate=tmp_path / "a.pem")


def test_encrypted_key_is_reported_if_no_prompt_is_possible(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("sys.stdin", None)
    request, authority = new_request("a"), Authority.new("test", now=NOW)
    locked = request.key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, BestAvailableEncryption(b"secret"))
    (tmp_path / "a.pem").write_bytes(locked + authority.sign(request.signing_request, NAME, now=NOW))

    with pytest.raises(UnreadableText, match="has a password; take it away by openssl pkey"):
        load_files(ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), tmp_path / "a.pem")
    with pytest.raises(IdentityError, match="has a password; take it away by openssl pkey"):
        Authority.load(authority.certificate, locked)

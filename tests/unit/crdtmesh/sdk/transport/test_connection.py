"""A client's TLS credentials: unusable files are reported by name before any connection is made."""

import _thread
import datetime as dt
import random
from pathlib import Path

import pytest

from crdtmesh.identity.authority import Authority
from crdtmesh.identity.tokens import token_text
from crdtmesh.sdk.errors import NotConnected, NotTrusted
from crdtmesh.sdk.transport.connection import Backoff, Credentials, check_process, has_others, open_channel


@pytest.fixture
def authority(tmp_path: Path) -> Path:
    """An authority's certificate."""
    path = tmp_path / "authority.pem"
    path.write_bytes(Authority.new("test", now=dt.datetime.now(dt.UTC)).certificate)
    return path


async def test_a_file_that_tls_cannot_use_is_named(
    authority: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    text = tmp_path / "notes.txt"
    text.write_text("no certificate")
    missing = tmp_path / "missing.pem"
    Credentials(authority=authority).check()
    marked = tmp_path / "marked.pem"
    marked.write_bytes(b"\xef\xbb\xbf" + authority.read_bytes())
    Credentials(authority=marked).check()

    for variables, reason in (
        ({"CRDTMESH_AUTHORITY": missing}, "missing.pem can't be read"),
        ({"CRDTMESH_AUTHORITY": text}, "notes.txt: certificates or keys in PEM expected"),
        ({"CRDTMESH_CLIENT_CERTIFICATE": missing}, "missing.pem can't be read"),
        ({"CRDTMESH_CLIENT_CERTIFICATE": authority}, "authority.pem: a certificate and its private key"),
        ({"CRDTMESH_TOKEN_FILE": missing}, "missing.pem can't be read"),
    ):
        with monkeypatch.context() as patched:
            for name, path in {"CRDTMESH_AUTHORITY": authority, **variables}.items():
                patched.setenv(name, str(path))
            with pytest.raises(NotTrusted, match=reason):
                await open_channel("tls:127.0.0.1:1", timeout_s=5)


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_a_token_is_read_from_a_file_as_editors_save_it(
    authority: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, encoding: str
) -> None:
    (tmp_path / "token").write_bytes("crdtmesh-token-1.abc\r\n".encode(encoding))
    monkeypatch.setenv("CRDTMESH_AUTHORITY", str(authority))
    monkeypatch.setenv("CRDTMESH_TOKEN_FILE", str(tmp_path / "token"))

    assert "crdtmesh-token-1.abc" == Credentials.from_environment().token


def test_a_token_in_quotes_is_the_token(authority: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("CRDTMESH_AUTHORITY", f"{authority}\r")
    monkeypatch.setenv("CRDTMESH_TOKEN", '"crdtmesh-token-1.abc"\r')

    assert ("crdtmesh-token-1.abc", authority) == (
        (found := Credentials.from_environment()).token,
        found.authority,
    )


@pytest.mark.parametrize(
    "saved",
    ['{{"token": "{0}{1}"}}', "export CRDTMESH_TOKEN={0}{1}", "Bearer {0}{1}", "\u201c{0}{1}\u201d", "{0}\n  {1}\n"],
)
def test_a_token_is_found_in_what_was_pasted(
    authority: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, saved: str
) -> None:
    token = token_text(bytes(32))
    (tmp_path / "token").write_text(saved.format(token[:30], token[30:]))
    monkeypatch.setenv("CRDTMESH_AUTHORITY", str(authority))
    monkeypatch.setenv("CRDTMESH_TOKEN_FILE", str(tmp_path / "token"))

    assert token == Credentials.from_environment().token


def test_invalid_token_is_reported_before_any_request(authority: Path) -> None:
    with pytest.raises(NotTrusted, match="as crdtmesh tokens issue prints it"):
        Credentials(authority=authority, token="crdtmesh-token-1.abc\nBye").check()


def test_process_with_greenlet_threads_gets_an_error(monkeypatch: pytest.MonkeyPatch) -> None:
    check_process()
    monkeypatch.setattr(_thread, "start_new_thread", lambda *_: 1)

    with pytest.raises(NotConnected, match="--worker-class gthread"):
        check_process()


@pytest.mark.parametrize(
    ("addresses", "expected"),
    [
        (["127.0.0.1:1", "127.0.0.1:2"], True),
        (["tls:crdtmesh:9980"], True),  # a Kubernetes Service
        (["tls:10.0.0.1:9980"], False),
        (["[::1]:9980"], False),
        (["localhost:9980"], False),
        (["unix:/run/n.sock"], False),
        (["/run/n:1"], False),
    ],
)
def test_another_node_may_answer_at_a_second_address_or_behind_a_name(addresses: list[str], expected: bool) -> None:
    assert expected == has_others(addresses)


def test_backoff_does_not_draw_from_the_applications_random_generator() -> None:
    before = random.getstate()

    assert 0 < Backoff().next_s() <= Backoff.FIRST_S
    assert before == random.getstate()

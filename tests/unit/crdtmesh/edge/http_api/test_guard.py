"""The guard detects requests that a web page of another site may have sent."""

from __future__ import annotations

from contextlib import nullcontext
from typing import Any

import pytest
from aiohttp import HttpVersion10, HttpVersion11
from aiohttp.test_utils import make_mocked_request

from crdtmesh.edge.access import PROXY_FIELDS, Access, current
from crdtmesh.edge.access import Forbidden as Refused
from crdtmesh.edge.http_api.guard import Forbidden, check_origin, enter, is_remote
from crdtmesh.identity.tokens import TokenEntry, hash_of
from tests.unit.crdtmesh.edge.http_api.guard_helpers import LOOPBACK, Socket


def check(host: str | None, *, origin: str | None = None, at: Any = LOOPBACK) -> None:
    headers = {name: value for name, value in (("Host", host), ("Origin", origin)) if value is not None}
    check_origin(make_mocked_request("POST", "/api/v1/system", headers=headers, transport=Socket(at)))


@pytest.mark.parametrize("host", ["127.0.0.1:9001", "localhost:9001", "LocalHost", "0.0.0.0:9001", "[::1]:9001", None])
def test_host_names_that_sdks_use_are_accepted(host: str | None) -> None:
    check(host)


@pytest.mark.parametrize(
    "host", ["evil.example:9001", "evil.example", "127.0.0.1.evil.example", "localhost.evil:1", "[::1"]
)
def test_foreign_name_that_resolves_to_loopback_is_refused(host: str) -> None:
    with pytest.raises(Forbidden, match="Host"):
        check(host)
    with pytest.raises(Forbidden, match="Host"):
        check(host, at=("::1", 9001, 0, 0))
    with pytest.raises(Forbidden, match="Host"):
        check(host, at=("::ffff:127.0.0.1", 9001, 0, 0))  # an IPv4 address on a dual-stack socket


@pytest.mark.parametrize("at", ["/run/http.sock", b"", ("10.0.0.7", 9001)])
def test_any_host_name_is_accepted_beyond_loopback_and_on_a_unix_socket(at: Any) -> None:
    check("mesh.example", at=at)


@pytest.mark.parametrize("origin", ["http://evil.example", "null", "http://127.0.0.1:8000", "http://[", ""])
@pytest.mark.parametrize("at", [LOOPBACK, ("10.0.0.7", 9001), "/run/http.sock"])
def test_a_foreign_page_is_kept_out_everywhere(origin: str, at: Any) -> None:
    with pytest.raises(Forbidden, match="origin"):
        check("127.0.0.1:9001", origin=origin, at=at)


def test_the_servers_own_page_is_let_in() -> None:
    check("127.0.0.1:9001", origin="http://127.0.0.1:9001")


UNIX = "/run/http.sock"


@pytest.mark.parametrize(
    ("at", "peer", "expected"),
    [
        (LOOPBACK, ("127.0.0.1", 5), False),
        (("::1", 9001, 0, 0), ("::1", 5, 0, 0), False),
        (("::ffff:127.0.0.1", 9001, 0, 0), ("::ffff:127.0.0.1", 5, 0, 0), False),
        (LOOPBACK, ("10.0.0.7", 5), True),
        (LOOPBACK, ("fe80::1%eth0", 5, 0, 2), True),
        (LOOPBACK, None, True),
        (UNIX, "", False),
        (UNIX, b"", False),
        (UNIX, None, False),
    ],
)
def test_remote_client_is_detected(at: Any, peer: Any, expected: bool) -> None:
    request = make_mocked_request("POST", "/api/v1/system", transport=Socket(at, peer))

    assert expected is is_remote(request)


@pytest.mark.parametrize(("at", "is_local"), [(UNIX, True), (LOOPBACK, False), (("10.0.0.7", 9001), False)])
def test_only_a_unix_socket_counts_as_local(at: Any, is_local: bool) -> None:
    request = make_mocked_request("POST", "/api/v1/system", transport=Socket(at))

    with nullcontext() if is_local else pytest.raises(Refused):
        enter(Access("shops", is_open=False), "http/system", request)


@pytest.mark.parametrize("at", [UNIX, LOOPBACK])
@pytest.mark.parametrize("field", PROXY_FIELDS)
def test_proxied_client_is_not_a_local_operator(field: str, at: Any) -> None:
    entry = TokenEntry(name="shop", role="client", hash=hash_of("text"), expires_s=100)
    access = Access("shops", tokens=lambda: {entry.hash: entry}, wall_s=lambda: 10.0)

    def request(**headers: str) -> Any:
        return make_mocked_request(
            "POST", "/api/v1/system", headers={field: "10.0.0.7", **headers}, transport=Socket(at, ("127.0.0.1", 5))
        )

    with pytest.raises(Refused, match=field):
        enter(access, "http/invoke", request())
    assert is_remote(request())

    shown = {"Authorization": "Bearer text"}
    with pytest.raises(Refused, match="role"):
        enter(access, "http/system", request(**shown))
    enter(access, "http/invoke", request(**shown))
    assert "client/shop" == str(current())
    # A local client may be using the same connection.
    enter(access, "http/system", make_mocked_request("POST", "/api/v1/system", transport=Socket(at)))
    assert "local" == str(current())


def test_proxy_makes_no_difference_on_an_open_endpoint() -> None:
    request = make_mocked_request(
        "POST", "/api/v1/system", headers={"Via": "1.1 a"}, transport=Socket(("10.0.0.7", 9001))
    )

    enter(Access("shops", is_public=True), "http/system", request)


def test_closed_connection_is_not_treated_as_local() -> None:
    """A closed transport may report no address, just like a Unix socket."""
    request = make_mocked_request("POST", "/api/v1/system", transport=Socket(None))

    for judge in (check_origin, is_remote, lambda gone: enter(Access("shops", is_open=False), "http/system", gone)):
        with pytest.raises(ConnectionError):
            judge(request)


@pytest.mark.parametrize(
    ("version", "headers", "is_proxied"),
    [
        pytest.param(HttpVersion10, {"Connection": "close"}, True, id="nginx"),
        pytest.param(HttpVersion10, {}, False, id="ab"),
        pytest.param(HttpVersion10, {"Connection": "Keep-Alive"}, False, id="ab -k"),
        pytest.param(HttpVersion11, {"Connection": "close"}, False, id="urllib"),
    ],
)
def test_only_nginxs_form_of_http_1_0_counts_as_proxied(version: Any, headers: Any, is_proxied: bool) -> None:
    request = make_mocked_request("GET", "/metrics", headers, version=version, transport=Socket(LOOPBACK))

    with pytest.raises(Refused, match=r"HTTP/1\.0") if is_proxied else nullcontext():
        enter(Access("shops"), "http/metrics", request)

"""Origin check: keeps web pages and clients of proxies from being taken for a local operator.

A page may send requests to loopback; the browser names the page's site in `Origin`. A page may also let its own name
lead to loopback (DNS rebinding), and then its origin and the request agree; but `Host` carries that name. So: an origin
must be the server's own, and on loopback the host must be an address or `localhost`. Pages can't reach a Unix socket.

A proxy on this machine connects from loopback too, for clients from anywhere. Its headers say so: such a request needs
a token, as beyond loopback.
"""

from __future__ import annotations

import functools
import ipaddress
from typing import Final
from urllib.parse import urlsplit

from crdtmesh.common.networks import LOOPBACK, is_loopback_peer
from crdtmesh.edge.access import PROXY_FIELDS, Access
from crdtmesh.edge.http_api.request import Request
from crdtmesh.identity.names import name_in

# Clients of a node use a few names for it. Reading an address costs a tenth of a request; a header has 8 KiB at most.
REMEMBERED_MAX: Final = 64


class Forbidden(Exception):
    """The request may be a web page's; nothing was done."""


def check_origin(request: Request, *, is_judged: bool = False) -> None:
    """Lets a request pass that no foreign page can have sent.

    Args:
        is_judged: whether it needs a token or a ticket anyhow, which a page that let its name lead here doesn't have.

    Raises:
        Forbidden: with the reason.
        ConnectionError: the connection has ended.
    """
    headers = request.headers
    refusal = _refusal(headers.get("Host", ""), headers.get("Origin"), "" if is_judged else _place(request))
    if refusal is not None:
        raise Forbidden(refusal)


def check_site(request: Request) -> None:
    """Lets a GET that calls an actor pass if no foreign page has sent it: images and links send no `Origin`.

    Raises:
        Forbidden: with the reason.
    """
    site = request.headers.get("Sec-Fetch-Site", "none")
    if site not in ("none", "same-origin"):
        raise Forbidden(f"a request of a {site[:64]} page; web pages of other sites may not call actors")


@functools.lru_cache(REMEMBERED_MAX)
def _refusal(host: str, origin: str | None, address: str) -> str | None:
    """Why a request to this address may be a page's; a Unix socket has none."""
    if origin is not None and not _is_same(origin, host):
        return f"origin {origin[:64]!r} is not this server; web pages of other sites may not call it"
    if address and is_loopback_peer(address) and not _is_own_name(host):
        return f"Host: an IP address or localhost expected on loopback, got {host[:64]!r}"
    return None


def proxy_field(request: Request) -> str:
    """The header by which a proxy says that it passed the request on; empty without one."""
    return next((name for name in PROXY_FIELDS if name in request.headers), "")


def is_certified(access: Access, request: Request) -> bool:
    """Whether a client has shown the certificate that it needs. The handshake lets others in: health is for everyone.

    Raises:
        ConnectionError: the connection has ended.
    """
    if not access.needs_certificate or _is_local(access, request):
        return True
    return request.transport is not None and bool(request.transport.get_extra_info("peercert"))


def enter(access: Access, method: str, request: Request, *, is_page: bool = False) -> None:
    """Identifies the caller of a request, and checks its rights.

    Args:
        method: as in `crdtmesh.edge.access.METHODS`.
        request: that `check_origin` has let pass, or `CorsPolicy`.
        is_page: whether a page of another origin sent it.

    Raises:
        crdtmesh.edge.access.Forbidden: nothing may be done.
    """
    enter_as(access, method, request, foreign="Origin" if is_page else "" if access.is_public else proxy_field(request))


def enter_as(access: Access, method: str, request: Request, *, foreign: str, shown: str = "") -> None:
    """As `enter`, for a request that is known to come from a page or a proxy, or from neither.

    Args:
        method: as in `crdtmesh.edge.access.METHODS`.
        foreign: the header that says that a web page or a proxy sent it; empty without one.
        shown: a ticket or a token that did not come in a header, as browsers send none with a WebSocket.

    Raises:
        crdtmesh.edge.access.Forbidden: nothing may be done.
    """
    if access.is_open and not foreign:
        access.enter(method, is_local=True)
        return
    transport = request.transport
    certificate = None if transport is None else transport.get_extra_info("peercert")
    name = name_in(certificate)
    access.enter(
        method,
        is_local=_is_local(access, request),
        foreign=foreign,
        authorization=f"Bearer {shown}" if shown else request.headers.get("Authorization", ""),
        uris=() if name is None else (name.uri,),
        host=_peer(request) or "",
    )


def _is_local(access: Access, request: Request) -> bool:
    """Returns True if the request came in at the Unix socket, or at the additional listener on loopback."""
    place = _place(request)
    return not place or (access.has_loopback and place == LOOPBACK)


def _is_same(origin: str, host: str) -> bool:
    try:
        return urlsplit(origin).netloc.lower() == host.lower() != ""
    except ValueError:
        return False


def is_remote(request: Request) -> bool:
    """Whether the request came from another machine; on a Unix socket only those of a proxy do."""
    place, peer = _place(request), _peer(request)
    if proxy_field(request):
        return True
    return bool(place) and (peer is None or not is_loopback_peer(peer))


def _place(request: Request) -> str:
    """The address that the connection came in at; empty for a Unix socket.

    Raises:
        ConnectionError: the connection has ended. Its transport may have forgotten its addresses by then, which must
        not look like
            a Unix socket, where everyone is local.
    """
    name = None if request.transport is None else request.transport.get_extra_info("sockname")
    if name is None:
        raise ConnectionError("the connection has ended")
    return str(name[0]) if isinstance(name, tuple) else ""


def _peer(request: Request) -> str | None:
    """The address at the other end, if it has one."""
    name = None if request.transport is None else request.transport.get_extra_info("peername")
    return name[0] if isinstance(name, tuple) else None


def _is_own_name(host: str) -> bool:
    """Whether DNS can't rebind a host: an address, or `localhost`, which browsers protect. HTTP/1.0 sends none."""
    name = host.rpartition(":")[0] if host.rpartition(":")[2].isdecimal() and not host.endswith("]") else host
    if name.lower() in ("", "localhost"):
        return True
    try:
        ipaddress.ip_address(name.removeprefix("[").removesuffix("]"))
    except ValueError:
        return False
    return True

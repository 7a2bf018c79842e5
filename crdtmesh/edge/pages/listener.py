"""The port for browsers. It has the page's files and its socket, and nothing of the operator's API.

It gives loopback no rights and sets no cookie, so a foreign origin or a rebound name gains only the public files.
"""

import ssl
from pathlib import Path
from typing import Final

from aiohttp import web

from crdtmesh.common.networks import address_failure, listening
from crdtmesh.edge.http_api.server import SHUTDOWN_GRACE_S, Connections, quiet_log
from crdtmesh.edge.pages.files import Release
from crdtmesh.edge.pages.sockets import PageSockets
from crdtmesh.errors import ConfigError, StartError

SOCKET_PATH: Final = "/mesh/socket"

# Without TLS, a browser runs no service worker. Only its HTTP cache can then open the page while its origin is dead.
_CACHED: Final = f"max-age={30 * 86_400}"
_SAFE: Final = frozendict(
    {
        "X-Content-Type-Options": "nosniff",
        "Referrer-Policy": "no-referrer",
        "Content-Security-Policy": "frame-ancestors 'self'",
    }
)
# A browser fetches its files in one go, and anyone on the network may hold a connection for this long.
_IDLE_S: Final = 15.0


class PageListener:
    """Serves one TCP port.

    Args:
        certificate: a PEM file with a certificate chain and its key; None for plain HTTP.

    Attributes:
        release: the files to serve.
        is_cached: whether browsers may use the files without asking.
        host, port: where it listens; set by `listen`.

    Raises:
        ConfigError: the certificate cannot be used.
    """

    def __init__(self, sockets: PageSockets, release: Release, certificate: Path | None) -> None:
        self.release = release
        self.is_cached = False
        self.host = ""
        self.port = 0
        self._sockets = sockets
        self._certificate = certificate
        self._context = None if certificate is None else _loaded(_context(), certificate)
        self._site: web.SockSite | None = None
        server = Connections(
            self._rejected,
            handler=self._answer,
            access_log=None,
            logger=quiet_log(self._rejected),
            auto_decompress=False,
            keepalive_timeout=_IDLE_S,
            lingering_time=0,
            handler_cancellation=True,
        )
        self._runner = web.ServerRunner(server, shutdown_timeout=SHUTDOWN_GRACE_S / 2)

    async def listen(self, host: str, port: int) -> None:
        """Serves an address, in place of an earlier one.

        Raises:
            StartError: the address is unavailable.
        """
        if self._site is None:
            await self._runner.setup()
        try:
            bound = listening(host, port)
        except OSError as error:
            raise StartError(
                f"the page's port {port} on {host} is unavailable: {address_failure(error)}; "
                "set another by --www-port or CRDTMESH_WWW_PORT"
            ) from None
        earlier, self._site = self._site, web.SockSite(self._runner, bound, ssl_context=self._context)
        self.host, self.port = host, bound.getsockname()[1]
        await self._site.start()
        if earlier is not None:
            await earlier.stop()

    def reload_certificate(self) -> None:
        """Uses the certificate's file again, for new connections.

        Raises:
            ConfigError: it cannot be used, and the earlier certificate stays.
        """
        if self._certificate is not None and self._context is not None:
            _loaded(_context(), self._certificate)  # a failure would leave the context in use without a key
            _loaded(self._context, self._certificate)

    async def stop(self) -> None:
        """Refuses new connections, and ends the open ones."""
        await self._runner.cleanup()

    def _rejected(self, reason: str, _: str) -> None:
        """Counts without a warning, because anyone on the network can cause these."""
        self._sockets.refused[reason] += 1

    async def _answer(self, request: web.BaseRequest) -> web.StreamResponse:
        if request.method not in ("GET", "HEAD"):
            return web.Response(status=405, headers={"Allow": "GET, HEAD", **_SAFE})
        if request.path != SOCKET_PATH:
            return self._file(request)
        try:
            return await self._sockets.serve(request)
        except ConnectionError:
            if request.transport is not None:
                request.transport.abort()
            return web.Response()  # aiohttp can't send it any more

    def _file(self, request: web.BaseRequest) -> web.Response:
        file = self.release.find(request.path)
        if file is None:
            return web.Response(status=404, text="no such file", headers={"Cache-Control": "no-store", **_SAFE})
        headers = {"ETag": f'"{file.etag}"', "Cache-Control": _CACHED if self.is_cached else "no-cache", **_SAFE}
        if any(tag.value in (file.etag, "*") for tag in request.if_none_match or ()):
            return web.Response(status=304, headers=headers)
        return web.Response(body=file.body, headers={"Content-Type": file.content_type, **headers})


def _context() -> ssl.SSLContext:
    return ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)


def _loaded(context: ssl.SSLContext, certificate: Path) -> ssl.SSLContext:
    try:
        context.load_cert_chain(certificate, password=bytes)  # OpenSSL would otherwise ask for one at the terminal
    except OSError as error:
        raise ConfigError(
            f"www_certificate: expected a PEM file with a certificate chain and its unencrypted key, got "
            f"{certificate}: {error.strerror}"
        ) from None
    return context

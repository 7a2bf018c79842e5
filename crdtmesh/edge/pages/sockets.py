"""The WebSockets of pages. The credentials are in the handshake, so no socket is open without a sign-in."""

import asyncio
import contextlib
import json
import secrets
from collections import Counter
from collections.abc import Callable
from functools import partial
from typing import Final, Protocol

from aiohttp import WSCloseCode, WSMsgType, web

from crdtmesh.edge.pages.calls import PageCalls, Reply, error
from crdtmesh.edge.pages.messages import (
    PROTOCOL,
    Call,
    Cancel,
    ListFiles,
    Malformed,
    Send,
    Watch,
    credentials_in,
    parse,
)
from crdtmesh.edge.pages.sign_ins import SignIn, SignIns
from crdtmesh.engine.ports import CommitLost
from crdtmesh.replication.errors import ReplicationError
from crdtmesh.runtime.errors import ErrorCode

SIGNED_OUT: Final = 4401
"""The close code for credentials that are not in force. A browser would hide the status of a failed handshake."""
REPLACED: Final = 4409
"""The close code for the oldest socket of a sign-in that has too many."""

MESSAGE_BYTES_MAX: Final = 1 << 20
SOCKETS_MAX: Final = 512
SOCKETS_PER_SIGN_IN_MAX: Final = 8
# Calls and watches. Each watch is a generator in a host. A socket also has one queued call in flight.
REQUESTS_MAX: Final = 4_096
REQUESTS_PER_SOCKET_MAX: Final = 32

HELLO_S: Final = 2.0
"""The period of `hello`, by which a page notices a dead node, and of the check that its sign-in is still in force."""
_STALLED_S: Final = 10.0  # a page that accepts no data for this long has given the socket up
_CLOSE_S: Final = 1.0
PART_CHARS_MAX: Final = 32_768
"""A larger reply is sent in parts. A browser reports only whole messages, and takes 6 s without one for a dead node."""


class Site(Protocol):
    """What the sockets need to know about their node."""

    @property
    def is_revoked(self) -> bool:
        """Whether the node is locked out of its cluster, so that it learns of no revoked sign-in."""

    def hello(self) -> Reply:
        """Returns the fields of `hello` that are the same for all pages."""

    def listing(self) -> Reply:
        """Returns the `release` and the `paths` of the page's files."""


class PageSockets:
    """Admits and limits the sockets of a node.

    Attributes:
        requests: the number of open calls and watches.
        refused: the number of refused sockets and requests, by reason.
    """

    def __init__(self, sign_ins: SignIns, calls: PageCalls, site: Site) -> None:
        self.calls = calls
        self.site = site
        self.requests = 0
        self.refused: Counter[str] = Counter()
        self.is_draining = False
        self._sign_ins = sign_ins
        self._run = secrets.token_hex(8)
        self._open: list[_Socket] = []  # the oldest first

    def counters(self) -> dict[str, int]:
        """Returns the numbers that `status` shows."""
        refused = {f"pages.refused.{why}": count for why, count in sorted(self.refused.items())}
        return {"pages.sockets": len(self._open), "pages.requests": self.requests, **refused}

    def dismiss(self) -> None:
        """Ends all watches, for which a shutdown would otherwise wait. Calls in flight still get their replies."""
        self.is_draining = True
        for socket in self._open:
            socket.end_watches()

    async def serve(self, request: web.BaseRequest) -> web.StreamResponse:
        """Serves one socket until it ends."""
        # aiohttp refuses a message of exactly `max_msg_size`.
        response = web.WebSocketResponse(
            protocols=[PROTOCOL], compress=False, max_msg_size=MESSAGE_BYTES_MAX + 1, timeout=_CLOSE_S
        )
        offered = request.headers.get("Sec-WebSocket-Protocol", "")
        # aiohttp would log the header, with its secret, if it lacks our protocol.
        if PROTOCOL not in map(str.strip, offered.split(",")) or not response.can_prepare(request):
            return web.Response(status=400, text=f"a WebSocket with the protocol {PROTOCOL} expected")
        credentials = credentials_in(offered)
        try:
            sign_in = None if credentials is None or self.site.is_revoked else await self._sign_ins.admit(*credentials)
        except CommitLost, ReplicationError:
            return web.Response(status=503, text="this node cannot store the sign-in; use another node")
        await response.prepare(request)
        if credentials is None or sign_in is None:
            self.refused["signed_out"] += 1
            code = SIGNED_OUT
        else:
            is_held = partial(self._sign_ins.is_held, sign_in, credentials.secret)
            code = await self._serve_admitted(_Socket(self, response, sign_in, is_held))
        try:
            async with asyncio.timeout(2 * _CLOSE_S):
                await response.close(code=code)
        except TimeoutError:
            raise ConnectionError from None
        return response

    async def _serve_admitted(self, socket: _Socket) -> int:
        """Returns the close code."""
        own = [each for each in self._open if each.sign_in.id == socket.sign_in.id]
        if len(own) >= SOCKETS_PER_SIGN_IN_MAX:
            self._open.remove(own[0])
            own[0].end(REPLACED)
        if len(self._open) >= SOCKETS_MAX:
            self.refused["sockets_full"] += 1
            return WSCloseCode.TRY_AGAIN_LATER
        self._open.append(socket)
        try:
            return await socket.run(session=f"{self._run}-{socket.sign_in.id[:16]}")
        finally:
            with contextlib.suppress(ValueError):  # it was replaced
                self._open.remove(socket)


class _Socket:
    """One page's socket, with its open requests."""

    def __init__(
        self, sockets: PageSockets, response: web.WebSocketResponse, sign_in: SignIn, is_held: Callable[[], bool]
    ) -> None:
        self.sign_in = sign_in
        self._sockets = sockets
        self._response = response
        self._is_held = is_held
        self._ended: asyncio.Future[int] = asyncio.get_running_loop().create_future()
        self._requests: dict[int, asyncio.Task[None]] = {}
        self._watches: set[int] = set()
        self._sending: asyncio.Task[None] | None = None
        self._is_send_open = False

    def end(self, code: int) -> None:
        """Makes `run` return this close code."""
        if not self._ended.done():
            self._ended.set_result(code)

    def end_watches(self) -> None:
        """Cancels the watches. The page opens them again at the node to which the next `hello` makes it move."""
        for request in self._watches:
            self._requests[request].cancel()

    async def run(self, session: str) -> int:
        """Serves the page, and returns the close code.

        Raises:
            ConnectionError: the page has gone, or accepts no data.
        """
        sockets, sign_in = self._sockets, self.sign_in
        own = {"holder": sign_in.holder.name, "expires_s": sign_in.expires_s, "session": session}
        own["template"] = f"{sign_in.holder.system}/{sign_in.holder.template}"
        reading = asyncio.create_task(self._read())
        try:
            while self._is_signed_in() and not self._ended.done():
                hello = sockets.site.hello() | own | {"last": sockets.calls.last_number(sign_in.id)}
                async with asyncio.timeout(_STALLED_S):
                    await self._response.send_json({"hello": hello})
                await asyncio.wait([self._ended], timeout=HELLO_S)
        except TimeoutError:
            raise ConnectionError from None
        finally:
            for task in filter(None, (reading, self._sending, *self._requests.values())):
                task.cancel()
        return self._ended.result()

    def _is_signed_in(self) -> bool:
        """Checks the sign-in, and ends the socket if it is no longer in force."""
        if self._is_held() and not self._sockets.site.is_revoked:
            return True
        self.end(SIGNED_OUT)
        return False

    async def _read(self) -> None:
        try:
            async for frame in self._response:
                if frame.type is not WSMsgType.TEXT or not self._is_signed_in() or self._ended.done():
                    break
                await self._accept(parse(frame.data))
        except Malformed:
            self._sockets.refused["malformed"] += 1
        except ConnectionError:
            pass
        finally:
            self.end(WSCloseCode.POLICY_VIOLATION)

    async def _accept(self, request: Send | Call | Watch | ListFiles | Cancel) -> None:
        sockets = self._sockets
        match request:
            case Cancel():
                if request.id in self._requests:
                    self._requests[request.id].cancel()
            case ListFiles():
                await self._post(request.id, {"value": sockets.site.listing()})
            case Send() if not self._is_send_open:
                # No limit refuses it, because another copy of it may have run; see `PageCalls.send`.
                if self._sending is not None:
                    await self._sending  # its reply may still wait for the page to read
                self._is_send_open = True
                self._sending = asyncio.create_task(self._send(request))
            case Call() | Watch() if request.id not in self._requests:
                if (refusal := self._refusal()) is not None:
                    await self._post(request.id, refusal)
                else:
                    self._open(request)
            case _:
                raise Malformed

    def _refusal(self) -> Reply | None:
        sockets = self._sockets
        if sockets.is_draining:
            return error(ErrorCode.DRAINING, "the node is stopping")
        if len(self._requests) >= REQUESTS_PER_SOCKET_MAX:
            message = f"a page may have {REQUESTS_PER_SOCKET_MAX} calls and watches open"
        elif sockets.requests >= REQUESTS_MAX:
            message = f"the pages of this node have {REQUESTS_MAX} calls and watches open"
        else:
            return None
        sockets.refused["requests_full"] += 1
        return error(ErrorCode.LIMIT_REACHED, message)

    def _open(self, request: Call | Watch) -> None:
        if isinstance(request, Watch):
            self._watches.add(request.id)
        self._sockets.requests += 1
        task = asyncio.create_task(self._watch(request) if isinstance(request, Watch) else self._call(request))
        self._requests[request.id] = task
        task.add_done_callback(partial(self._close, request.id))

    def _close(self, request: int, _: asyncio.Task[None]) -> None:
        del self._requests[request]
        self._watches.discard(request)
        self._sockets.requests -= 1

    async def _send(self, request: Send) -> None:
        reply = await self._sockets.calls.send(self.sign_in.id, self.sign_in.holder, request)
        self._is_send_open = False
        await self._post(request.id, reply)

    async def _call(self, request: Call) -> None:
        await self._post(
            request.id, await self._sockets.calls.call(self.sign_in.holder, request.action, request.argument)
        )

    async def _watch(self, request: Watch) -> None:
        async with contextlib.aclosing(
            self._sockets.calls.watch(self.sign_in.holder, request.action, request.argument)
        ) as replies:
            async for reply in replies:
                await self._post(request.id, reply)

    async def _post(self, request: int, reply: Reply) -> None:
        """Sends a reply, and waits while the page is slow to read."""
        text = json.dumps({"id": request, **reply})
        try:
            if len(text) <= PART_CHARS_MAX:
                await self._response.send_str(text)
                return
            for start in range(0, len(text), PART_CHARS_MAX):
                end = start + PART_CHARS_MAX
                await self._response.send_json({"id": request, "part": text[start:end], "more": end < len(text)})
        except ConnectionError:
            self.end(WSCloseCode.GOING_AWAY)

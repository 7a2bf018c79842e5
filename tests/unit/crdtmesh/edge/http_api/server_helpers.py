"""What `test_server` shares with other tests."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator

from crdtmesh.edge.http_api.request import Reply, Request
from crdtmesh.edge.http_api.routes import Unusable

COOKIES = (("Set-Cookie", "a=1"), ("Set-Cookie", "b=2"))


class Api:
    """Echoes the body. `/wait` waits for `may_answer`, `/fail` raises, and `/stream` sends until `may_answer`."""

    def __init__(self) -> None:
        self.may_answer = asyncio.Event()
        self.begun = self.ended = 0

    def is_certified(self, _: Request) -> bool:
        return True

    async def answer(self, request: Request) -> Reply:
        self.begun += 1
        if request.path == "/stream":
            return Reply(200, COOKIES, b"", self._pieces())
        try:
            body = await request.read()
            if request.path == "/fail":
                raise TimeoutError("a bug")
            if request.path == "/wait":
                await self.may_answer.wait()
            return Reply(200, COOKIES, body)
        except Unusable as error:
            return Reply(error.status, (), b"")
        finally:
            self.ended += 1

    async def _pieces(self) -> AsyncGenerator[bytes]:
        try:
            while not self.may_answer.is_set():
                yield bytes(65_536)
                await asyncio.sleep(0)
            raise RuntimeError("a bug")
        finally:
            self.ended += 1

"""An automated author that evaluates lines such as `=12*7` in a shared text, and shows its own cursor.

It uses the same Yjs protocol as the browser editors, so they see it as another user.
"""

from __future__ import annotations

import asyncio
import operator
import re
from collections.abc import Callable
from typing import Any, Final, Self

from aiohttp import ClientError, ClientSession, ClientWebSocketResponse, WSMsgType
from pycrdt import Assoc, Awareness, Doc, Provider, Text, create_awareness_message

QUESTION: Final = re.compile(r"^=([0-9+*/(). -]{1,64})$(?=\n)", re.MULTILINE)
PRESENCE_INTERVAL_S: Final = 10.0
RETRY_S: Final = 1.0

_SUMS: Final[dict[str, Callable[[float, float], float]]] = {"+": operator.add, "-": operator.sub}
_PRODUCTS: Final[dict[str, Callable[[float, float], float]]] = {"*": operator.mul, "/": operator.truediv}


def evaluate(expression: str) -> str:
    """Evaluates an arithmetic expression: `12*(3+4)` gives `84`.

    Raises:
        ValueError: the expression is invalid.
    """
    tokens = re.findall(r"[0-9.]+|[-+*/()]", expression)

    def row(operations: dict[str, Callable[[float, float], float]], part: Callable[[], float]) -> float:
        value = part()
        while tokens and tokens[0] in operations:
            value = operations[tokens.pop(0)](value, part())
        return value

    def total() -> float:
        return row(_SUMS, lambda: row(_PRODUCTS, atom))

    def atom() -> float:
        found = tokens.pop(0) if tokens else ""
        if found == "-":
            return -atom()
        if found != "(":
            return float(found)
        value = total()
        if not tokens or tokens.pop(0) != ")":
            raise ValueError(found)
        return value

    try:
        result = f"{total():.12g}"
    except ValueError, ZeroDivisionError, OverflowError:
        result = ""
    if tokens or not result:
        raise ValueError(f"a sum expected, got {expression!r}")
    return result


def answer(text: Text) -> int | None:
    """Inserts the result of the first unanswered expression. Returns the position after it, or None if there is none.

    pycrdt counts UTF-8 bytes. A cursor's offset within one insertion is an exception, but a result ends its insertion.
    """
    written = str(text)
    for question in QUESTION.finditer(written):
        try:
            told = f" → {evaluate(question[1])}"
        except ValueError:
            continue
        text.insert(len(written[: question.end()].encode()), told)
        return len((written[: question.end()] + told).encode())
    return None


class Channel:
    """Adapts a WebSocket to the channel interface of pycrdt's provider."""

    def __init__(self, socket: ClientWebSocketResponse) -> None:
        self._socket = socket
        self.path = ""

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> bytes:
        """The next message."""
        return await self.recv()

    async def recv(self) -> bytes:
        """Returns the next message. Raises `StopAsyncIteration` when the connection ends."""
        message = await self._socket.receive()
        if message.type is not WSMsgType.BINARY:
            raise StopAsyncIteration
        data: bytes = message.data
        return data

    async def send(self, message: bytes) -> None:
        """Sends a message."""
        await self._socket.send_bytes(message)


async def calculate(url: str) -> None:
    """Edits a document until cancelled, and reconnects if its node restarts."""
    doc: Doc[Any] = Doc()
    text = doc.get("body", type=Text)
    changed = asyncio.Event()
    text.observe(lambda _: changed.set())
    awareness = Awareness(doc)
    while True:
        try:
            async with (
                ClientSession() as session,
                session.ws_connect(url, max_msg_size=0) as socket,
                Provider(doc, Channel(socket)) as provider,
            ):
                await provider.synced.wait()
                while not socket.closed:
                    show(awareness, text, answer(text))
                    shown = awareness.encode_awareness_update([awareness.client_id])
                    await socket.send_bytes(create_awareness_message(shown))
                    await wait(changed)
        except ClientError, ConnectionError:
            await asyncio.sleep(RETRY_S)


def show(awareness: Awareness, text: Text, place: int | None) -> None:
    """Publishes this author's presence, with its cursor after its last result."""
    state = dict(awareness.get_local_state() or {})
    state["user"] = {"name": "calculator", "color": "#5f3dc4", "colorLight": "#5f3dc433"}
    if place is not None:
        cursor = text.sticky_index(place, Assoc.AFTER).to_json()
        state["cursor"] = {"anchor": cursor, "head": cursor}
    awareness.set_local_state(state)


async def wait(changed: asyncio.Event) -> None:
    """Waits until the text changes or this author's presence must be renewed."""
    try:
        async with asyncio.timeout(PRESENCE_INTERVAL_S):
            await changed.wait()
    except TimeoutError:
        pass
    changed.clear()

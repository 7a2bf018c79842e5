"""A fast parser for ordinary HTTP requests, and the writer of their responses. No I/O.

*Ordinary* requests are those of SDKs and health checks: an HTTP/1.1 GET or POST with plain ASCII headers, and with a
`Content-Length` or no body. `read_head` declines all others, including any that may be malformed. aiohttp then parses
the same bytes and responds.
"""

from __future__ import annotations

import functools
import re
import time
from collections.abc import AsyncGenerator, Mapping
from email.utils import formatdate
from http import HTTPStatus
from typing import Any, Final, NamedTuple, Protocol
from urllib.parse import parse_qsl, unquote

from multidict import CIMultiDict, CIMultiDictProxy, MultiDict, MultiMapping

# The same limit as in Spawn. A state may be half this size, but states only arrive in responses, which have their own
# limit.
BODY_SIZE_BYTES_MAX: Final = 8_000_000
# SDKs send about 200 bytes of headers, plus actor names in the request line.
HEAD_SIZE_BYTES_MAX: Final = 4 * 1024
# The cache size for parsed headers. The headers of one client's requests differ only in `Content-Length`.
FIELDS_REMEMBERED_MAX: Final = 128

_LINE: Final = re.compile(rb"(GET|POST) (/[!-\"$-~]*) HTTP/1\.1")
_FIELD: Final = re.compile(rb"([!#$%&'*+.^_`|~0-9A-Za-z-]+):([ -~\t]*)")
_DIGITS: Final = re.compile(r"[0-9]{1,12}")
_QUALITY: Final = re.compile(r"0(?:\.[0-9]{0,3})?|1(?:\.0{0,3})?")
# Requests with these headers are left to aiohttp, because they are not a plain exchange of one request and response.
_UNUSUAL: Final = ("Transfer-Encoding", "Expect", "Upgrade", "TE", "Trailer", "Proxy-Connection")
_SINGLE: Final = ("Host", "Connection", "Content-Length", "Content-Type", "Origin", "Authorization")

_CHUNKED: Final = ("Transfer-Encoding", "chunked")
# Gateways use this status for a cancelled call. No RFC defines it.
_PHRASES: Final = {499: "Client Closed Request"}

CLOSE: Final = ("Connection", "close")
"""The header of a reply after which the server closes the connection."""

Fields = tuple[tuple[str, str], ...]


class Request(Protocol):
    """A request, read by `connection` or by aiohttp."""

    @property
    def method(self) -> str:
        """The HTTP method, such as POST."""

    @property
    def path(self) -> str:
        """The path, percent-decoded."""

    @property
    def raw_path(self) -> str:
        """The path as it was sent, including the query."""

    @property
    def query(self) -> MultiMapping[str]:
        """The query parameters."""

    @property
    def headers(self) -> Mapping[str, str]:
        """The headers, by case-insensitive name."""

    @property
    def transport(self) -> Any:
        """The connection's transport. It may be None after the connection has ended."""

    @property
    def content_length(self) -> int | None:
        """Size of the body in bytes; None if it comes in chunks."""

    async def read(self) -> bytes:
        """Returns the body."""


class Reply(NamedTuple):
    """An HTTP response.

    Attributes:
        fields: the headers, except for the length and the date.
        body: the whole body, if `pieces` is None.
        pieces: the chunks of a streamed body. If it raises `ConnectionError`, the body is left unterminated.
    """

    status: int
    fields: Fields
    body: bytes
    pieces: AsyncGenerator[bytes, None] | None = None


class Head(NamedTuple):
    """The request line and the headers, which precede a body of `length` bytes."""

    method: str
    target: str
    headers: CIMultiDictProxy[str]
    length: int


class WholeRequest:
    """A request that has been received completely; see `Request`."""

    __slots__ = ("body", "content_length", "headers", "method", "raw_path", "transport")

    def __init__(self, head: Head, body: bytes, transport: Any) -> None:
        self.method, self.raw_path = head.method, head.target
        self.headers: Mapping[str, str] = head.headers
        self.body, self.content_length = body, len(body)
        self.transport = transport

    @property
    def path(self) -> str:
        """The path, percent-decoded."""
        path = self.raw_path.partition("?")[0]
        return unquote(path) if "%" in path else path

    @property
    def query(self) -> MultiMapping[str]:
        """The query parameters."""
        return MultiDict(parse_qsl(self.raw_path.partition("?")[2], keep_blank_values=True))

    async def read(self) -> bytes:
        """Returns the body."""
        return self.body


def accepts_coding(accepted: str, coding: str) -> bool:
    """Whether an `Accept-Encoding` header allows a coding, by name or by `*`, with a quality above 0."""
    by_name = {name: quality for name, _, quality in parse_accepted(accepted)}
    return by_name.get(coding, by_name.get("*", 0.0)) > 0.0


def parse_accepted(header: str) -> list[tuple[str, str, float]]:
    """Parses a header such as `Accept` into (name, whole item, quality). An invalid quality becomes 0."""
    items = []
    for item in header.split(","):
        name, *parameters = (part.strip() for part in item.split(";"))
        given = [part[2:].strip() for part in parameters if part[:2].lower() == "q="]
        quality = float(given[0]) if given and _QUALITY.fullmatch(given[0]) else float(not given)
        if name:
            items.append((name.lower(), item.strip(), quality))
    return items


def read_head(data: bytes, *, body_size_bytes_max: int) -> tuple[Head, int] | None:
    """Parses a request head. Returns it with the offset of the body, or None if it is unusual or incomplete.

    Args:
        data: bytes from the beginning of a request.
        body_size_bytes_max: a request with a larger body is left to aiohttp.
    """
    at = data.find(b"\r\n\r\n", 0, HEAD_SIZE_BYTES_MAX)
    first, _, block = data[: max(0, at)].partition(b"\r\n")
    line = _LINE.fullmatch(first)
    fields = None if line is None else _read_fields(block)
    if line is None or fields is None or fields[1] > body_size_bytes_max:
        return None
    return Head(line[1].decode(), line[2].decode(), *fields), at + 4


@functools.lru_cache(FIELDS_REMEMBERED_MAX)
def _read_fields(block: bytes) -> tuple[CIMultiDictProxy[str], int] | None:
    """Parses the headers. Returns them with the length of the body, or None if they are unusual."""
    headers: CIMultiDict[str] = CIMultiDict()
    for line in block.split(b"\r\n"):
        field = _FIELD.fullmatch(line)
        if field is None:
            return None
        headers.add(field[1].decode(), field[2].decode().strip(" \t"))
    length = headers.get("Content-Length", "0")
    if (
        "Host" not in headers
        or any(name in headers for name in _UNUSUAL)
        or any(len(headers.getall(name, ())) > 1 for name in _SINGLE)
        or headers.get("Connection", "keep-alive").lower() != "keep-alive"
        or _DIGITS.fullmatch(length) is None
    ):
        return None
    return CIMultiDictProxy(headers), int(length)


def write_reply(reply: Reply) -> bytes:
    """Serializes a keep-alive response. For a streamed response, this is only the head."""
    date = _date(int(time.time()))
    if reply.pieces is not None:
        return b"%b%b\r\n" % (_write_head(reply.status, (*reply.fields, _CHUNKED)), date)
    head = _write_head(reply.status, reply.fields)
    return b"%b%bContent-Length: %d\r\n\r\n%b" % (head, date, len(reply.body), reply.body)


@functools.lru_cache(FIELDS_REMEMBERED_MAX)
def _write_head(status: int, fields: Fields) -> bytes:
    phrase = _PHRASES.get(status) or HTTPStatus(status).phrase
    lines = [f"HTTP/1.1 {status} {phrase}", *(f"{name}: {value}" for name, value in fields)]
    return "".join(f"{line}\r\n" for line in lines).encode()


@functools.lru_cache(1)
def _date(now_s: int) -> bytes:
    return f"Date: {formatdate(now_s, usegmt=True)}\r\n".encode()

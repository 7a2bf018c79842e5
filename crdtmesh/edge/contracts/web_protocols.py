"""The Connect and gRPC-Web protocols: how they encode messages, errors and the end of a stream in HTTP/1.1. No I/O.

The content type of a request selects the protocol, and the response has the same type. A unary Connect call has the
bare message as its body and uses the HTTP status. All other messages are framed: one byte of flags, four bytes of
length, then the message. The last frame of a response has the status of the call.
"""

from __future__ import annotations

import base64
import binascii
import json
import struct
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import Any, Final
from urllib.parse import quote

import grpc
from google.protobuf.any_pb2 import Any as AnyMessage

from crdtmesh.edge.contracts.transcoding import JSON_TYPE, Unreadable
from crdtmesh.wire.gen.crdtmesh.v1 import actors_pb2

HEAD: Final = struct.Struct(">BI")
"""The header of a frame: flags and length."""

_COMPRESSED: Final = 0x01
_CONNECT_END: Final = 0x02
_GRPC_WEB_END: Final = 0x80
# Characters that need no percent-encoding in `grpc-message`: printable ASCII except `%`.
_PLAIN: Final = "".join(chr(code) for code in range(0x20, 0x7F) if chr(code) != "%")


class Misframed(Unreadable):
    """Frames that violate the protocol. `status` is the code that the protocol prescribes for this violation."""

    def __init__(self, status: grpc.StatusCode, message: str) -> None:
        super().__init__(message)
        self.status = status


@dataclass(frozen=True, slots=True)
class WireFormat:
    """How the messages of a call are encoded.

    Attributes:
        content_type: the content type of the request and the response.
        is_json: True for JSON, False for binary protobuf.
        is_framed: whether messages come in frames.
        is_grpc: True for gRPC-Web, False for Connect.
        is_text: whether the body is base64, for clients that cannot read binary data.
    """

    content_type: str
    is_json: bool = False
    is_framed: bool = False
    is_grpc: bool = False
    is_text: bool = False

    @property
    def encoding_fields(self) -> tuple[str, str]:
        """The names of the headers for the compression in use and for the accepted compressions."""
        if self.is_grpc:
            return "Grpc-Encoding", "Grpc-Accept-Encoding"
        prefix = "Connect-" if self.is_framed else ""
        return f"{prefix}Content-Encoding", f"{prefix}Accept-Encoding"

    def frame(self, message: bytes) -> bytes:
        """Encodes a message as part of a response body."""
        return self._written(HEAD.pack(0, len(message)) + message) if self.is_framed else message

    def end(self, error: Error | None, trailers: Iterable[tuple[str, str]] = ()) -> bytes:
        """The last frame: the status of the call, and the trailers of its action."""
        fields = (*trailers, *(() if error is None else error.trailers))
        if self.is_grpc:
            fields = (*_grpc_status(error), *fields)
            block = "".join(f"{name}: {value}\r\n" for name, value in fields).encode()
            return self._written(HEAD.pack(_GRPC_WEB_END, len(block)) + block)
        told: dict[str, Any] = {} if error is None else {"error": error.document}
        if fields:
            told["metadata"] = {name: [value] for name, value in fields}
        block = json.dumps(told).encode()
        return HEAD.pack(_CONNECT_END, len(block)) + block

    def messages(self, body: bytes, unzipped: Callable[[bytes], bytes] | None = None) -> Iterator[bytes]:
        """Yields the messages in a request body.

        Args:
            unzipped: decompresses a message; None if the request names no compression.

        Raises:
            Unreadable: the frames are malformed.
        """
        if not self.is_framed:
            yield body if unzipped is None else unzipped(body)
            return
        if self.is_text:
            try:
                body = base64.b64decode(body, validate=True)
            except binascii.Error:
                raise Unreadable("a body in base64 expected") from None
        at = 0
        while at < len(body):
            flags, length = HEAD.unpack_from(body, at) if at + HEAD.size <= len(body) else (0, len(body))
            at += HEAD.size + length
            if at > len(body):
                raise Unreadable(
                    "frames expected, each with five bytes for flags and length; the last frame is truncated"
                )
            message = body[at - length : at]
            if flags == _COMPRESSED and unzipped is not None:
                yield unzipped(message)
                continue
            if flags == _COMPRESSED:
                words = "an uncompressed message expected, as no encoding is named; got a frame with the flags 0x01"
                raise Misframed(grpc.StatusCode.INTERNAL, words)
            if flags:
                raise Unreadable(f"a message expected, got a frame with the flags {flags:#04x}")
            yield message

    def _written(self, frame: bytes) -> bytes:
        return base64.b64encode(frame) if self.is_text else frame


@dataclass(frozen=True, slots=True)
class Error:
    """The failure of a call.

    Attributes:
        status: the gRPC status code. Connect uses the same names.
        trailers: the trailers with the error code and the outcome.
        details: the detail messages that the failed action attached.
    """

    status: grpc.StatusCode
    message: str
    trailers: tuple[tuple[str, str], ...] = ()
    details: Sequence[AnyMessage] = ()

    @property
    def document(self) -> dict[str, Any]:
        """The error in Connect's JSON format."""
        name = "canceled" if self.status is grpc.StatusCode.CANCELLED else self.status.name.lower()
        document: dict[str, Any] = {"code": name, "message": self.message}
        if self.details:
            document["details"] = [
                {"type": each.type_url.rpartition("/")[2], "value": _unpadded(each.value)} for each in self.details
            ]
        return document


def _forms() -> Iterable[WireFormat]:
    yield WireFormat("application/proto")
    yield WireFormat(JSON_TYPE, is_json=True)
    yield WireFormat("application/connect+proto", is_framed=True)
    yield WireFormat("application/connect+json", is_json=True, is_framed=True)
    for name in ("application/grpc-web", "application/grpc-web+proto"):
        yield WireFormat(name, is_framed=True, is_grpc=True)
    yield WireFormat("application/grpc-web+json", is_json=True, is_framed=True, is_grpc=True)
    for name in ("application/grpc-web-text", "application/grpc-web-text+proto"):
        yield WireFormat(name, is_framed=True, is_grpc=True, is_text=True)


FORMS: Final = {form.content_type: form for form in _forms()}
"""The supported formats, by content type."""


def _grpc_status(error: Error | None) -> tuple[tuple[str, str], ...]:
    if error is None:
        return (("grpc-status", "0"),)
    number, _ = error.status.value
    fields = ("grpc-status", str(number)), ("grpc-message", quote(error.message, safe=_PLAIN))
    if not error.details:
        return fields
    status = actors_pb2.CallStatus(code=number, message=error.message, details=error.details)
    return *fields, ("grpc-status-details-bin", _unpadded(status.SerializeToString()))


def _unpadded(value: bytes) -> str:
    return base64.b64encode(value, padded=False).decode()


def timeout_ms(connect: str, grpc_timeout: str) -> int:
    """Returns the caller's timeout from `Connect-Timeout-Ms` or `Grpc-Timeout`, or 0 if there is none.

    Raises:
        Unreadable: the header is not a valid duration.
    """
    text, unit = (connect, "m") if connect else (grpc_timeout[:-1], grpc_timeout[-1:])
    if not text and not unit:
        return 0
    if unit not in _UNITS_MS or not (text.isascii() and text.isdecimal() and len(text) <= _DIGITS_MAX):
        raise Unreadable(f"a timeout of at most {_DIGITS_MAX} digits expected, got {(connect or grpc_timeout)[:32]!r}")
    return max(1, int(int(text) * _UNITS_MS[unit]))


_DIGITS_MAX: Final = 10
_UNITS_MS: Final = {"H": 3_600_000, "M": 60_000, "S": 1_000, "m": 1, "u": 1e-3, "n": 1e-6}

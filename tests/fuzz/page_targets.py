"""Fuzz targets for what a browser sends on the socket of a page."""

import json
from contextlib import suppress
from typing import Final

from crdtmesh.edge.pages import messages
from crdtmesh.wire import payloads
from tests.fuzz.engine import Target


def _messages() -> list[bytes]:
    requests = [
        {"id": 1, "send": "order", "argument": {"seat": "4", "note": "\ud800"}, "number": 7, "operation": "c" * 32},
        {"id": 2, "call": "total", "argument": [1.5, None, 2**70, float("nan")]},
        {"id": 3, "watch": "unpaid"},
        {"id": 4, "files": True},
        {"cancel": 3},
    ]
    return [f"crdtmesh.1, {'A' * 22}.{'a' * 32}".encode(), *(json.dumps(each).encode() for each in requests)]


def _message(data: bytes) -> None:
    text = data.decode(errors="replace")
    if (credentials := messages.credentials_in(text)) is not None:
        assert text.endswith(".".join(credentials))
    with suppress(messages.Malformed, payloads.PayloadError):
        request = messages.parse(text)
        assert type(request.id) is int
        payloads.encode(getattr(request, "argument", None))


TARGETS: Final = (Target("page_message", ("crdtmesh.edge.pages.", "crdtmesh.wire.payloads"), _messages, _message),)

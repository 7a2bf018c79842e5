"""The response details that an action can set in addition to its result, and which callers get them."""

from __future__ import annotations

from typing import Any, cast

import pytest
from google.protobuf.wrappers_pb2 import BytesValue

from crdtmesh.sdk import Context, StatusError
from crdtmesh.sdk.actors.context.responses import Response, answered, read_headers, refused


@pytest.mark.parametrize(
    ("name", "value", "expected"),
    [
        ("content-length", "1", "belongs to the node"),
        ("Grpc-Status", "0", "belongs to the node"),
        ("x note", "1", "a header's name"),
        ("x-note", "a\r\nset-cookie: b", "a line of ASCII"),
        ("x-note", "ü", "a line of ASCII"),
        ("x-note", b"\x00", "-bin"),
        ("x-note", "x" * 3_072, "at most 3072 bytes"),
    ],
)
def test_invalid_header_is_refused(name: str, value: str | bytes, expected: str) -> None:
    context = Context(None)
    for put in (context.set_header, context.set_trailer):
        with pytest.raises(ValueError, match=expected):
            put(name, value)


def test_a_status_needs_a_code_of_grpc_and_small_details() -> None:
    with pytest.raises(ValueError, match="not_found"):
        StatusError(cast("Any", "not-found"))
    with pytest.raises(ValueError, match="2048 bytes"):
        StatusError("internal", details=[BytesValue(value=bytes(2_048))])


def test_only_contract_callers_receive_headers_and_status() -> None:
    error, said = StatusError("not_found", "no tea"), Response()
    said.put(said.headers, "x-note", "1")

    assert 7 == answered(said, 7, is_delegated=False)
    assert refused(said, error) is None
    with pytest.raises(StatusError, match="not_found: no tea"):
        answered(said, error, is_delegated=False)

    said.is_contract_call = True
    item = answered(said, error, is_delegated=False)
    assert (5, "no tea", {"x-note": "1"}) == (item.status.code, item.status.message, dict(item.headers))


def test_malformed_node_headers_are_ignored() -> None:
    assert [{}, {}, {"a": "b"}] == [dict(read_headers(text)) for text in ("{", "[1]", '{"a": "b"}')]

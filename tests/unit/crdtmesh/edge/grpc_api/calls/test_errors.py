"""Encoding errors as gRPC statuses."""

import json
from urllib.parse import quote

import pytest

from crdtmesh.edge.grpc_api.calls.errors import REFUSAL_TRAILER, STATUS_SIZE_BYTES_MAX, shorten_status, trailers
from crdtmesh.runtime.errors import ErrorCode, Outcome


@pytest.mark.parametrize("text", ["库存不足" * 500, "🙂" * 2_000, "x" * 10_000, "line\n" * 900, "100 % " * 900])
def test_a_long_text_leaves_room_for_the_outcome_in_the_headers(text: str) -> None:
    shown = shorten_status(text)

    assert shown.endswith("…")
    assert text.startswith(shown[:-1])
    # gRPC percent-encodes the message, except for a few characters.
    assert len(quote(shown[:-1], safe=" !\"#$&'()*+,-./:;<=>?@[\\]^_`{|}~")) <= STATUS_SIZE_BYTES_MAX


def test_a_short_text_stays() -> None:
    assert "库存不足" == shorten_status("库存不足")


def test_indented_refusal_becomes_one_printable_line() -> None:
    refusal = '{\r\n\t"reason": "sold\x7f out",\n\t"values": {}\n}\n'
    line = dict(trailers(ErrorCode.HANDLER_ERROR, Outcome.NOT_APPLIED, refusal))[REFUSAL_TRAILER]
    assert (True, line.strip(), json.loads(refusal)) == (line.isprintable(), line, json.loads(line))

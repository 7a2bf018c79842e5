"""Encoding errors as gRPC statuses."""

from urllib.parse import quote

import pytest

from crdtmesh.edge.grpc_api.errors import STATUS_SIZE_BYTES_MAX, shorten_status


@pytest.mark.parametrize("text", ["库存不足" * 500, "🙂" * 2_000, "x" * 10_000, "line\n" * 900, "100 % " * 900])
def test_a_long_text_leaves_room_for_the_outcome_in_the_headers(text: str) -> None:
    shown = shorten_status(text)

    assert shown.endswith("…")
    assert text.startswith(shown[:-1])
    # gRPC percent-encodes the message, except for a few characters.
    assert len(quote(shown[:-1], safe=" !\"#$&'()*+,-./:;<=>?@[\\]^_`{|}~")) <= STATUS_SIZE_BYTES_MAX


def test_a_short_text_stays() -> None:
    assert "库存不足" == shorten_status("库存不足")

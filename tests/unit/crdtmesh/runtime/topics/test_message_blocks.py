"""The stored format of a traced message."""

import pytest

from crdtmesh.crdts.core.values import decode, encode
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.topics.message_blocks import Message, head_of, message_in, packed_trace

TRACEPARENT = f"00-{'12' * 16}-{'34' * 8}-01"


@pytest.mark.parametrize("place", [1, 1 << 50])
def test_trace_changes_neither_the_id_of_a_message_nor_its_stored_fields(place):
    plain = Message(place, bytes(range(20)), "type", b"payload")
    element = encode(plain._replace(trace=packed_trace(TRACEPARENT)).to_plain())
    assert (place, plain.name) == head_of(element)
    assert {**plain.metadata, "traceparent": TRACEPARENT} == message_in(element).metadata
    assert element == encode(message_in(element).to_plain())
    assert [int, bytes, str, bytes, type(None), str] == [type(field) for field in decode(element)]


@pytest.mark.parametrize("text", ["", "00-12-34-01", TRACEPARENT + "0", TRACEPARENT.replace("2", "g")])
def test_malformed_trace_context_is_not_stored(text):
    assert b"" == packed_trace(text)


@pytest.mark.parametrize("value", ["text", [], [1, b"id"], [1, b"id", "", b"", None, "", "more"], [1] * 6], ids=str)
def test_element_of_another_shape_is_no_message(value):
    assert message_in(encode(value)) is None


@pytest.mark.parametrize("size_bytes", [1, 100_000])
def test_message_with_a_publisher_is_read_back(size_bytes):
    message = Message(1 << 50, bytes(20), "t", bytes(size_bytes), ActorAddress("shop", "ann", "cart"), "booked")
    assert message == message_in(encode(message.to_plain()))

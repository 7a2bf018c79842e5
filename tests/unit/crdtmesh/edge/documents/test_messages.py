"""Decoding the messages of npm's Yjs providers, and rejecting invalid messages."""

from __future__ import annotations

import pytest

from crdtmesh.edge.documents import messages
from crdtmesh.edge.documents.encoding import Malformed, Reader, pack_bytes, pack_text


def test_number_of_53_bits_is_read_and_a_greater_one_is_refused() -> None:
    greatest = bytes.fromhex("ffffffffffffff0f")

    assert (1 << 53) - 1 == Reader(greatest).number()
    for longer in (bytes.fromhex("ffffffffffffff10"), b"\xff" * 64 + b"\x01", b"\x80" * 1_000, b"\x80", b""):
        with pytest.raises(Malformed):
            Reader(longer).number()


def test_message_of_y_websocket_may_hold_several() -> None:
    sync, query, presence = b"\x00\x00\x03\x01\x07\x05", b"\x03", b"\x01\x01\x00"

    assert [
        messages.SyncRequest(b"\x01\x07\x05"),
        messages.PresenceRequest(),
        messages.Presence(b"\x00"),
    ] == messages.read_all(sync + query + presence)


def test_both_answers_and_changes_bring_updates() -> None:
    assert [messages.Update(b"ab"), messages.Update(b"c")] == messages.read_all(b"\x00\x01\x02ab\x00\x02\x01c")


def test_message_of_hocuspocus_has_its_key_in_front() -> None:
    key = "notes/42\0session"
    token = pack_text(key) + b"\x02\x00" + pack_text("secret") + pack_text("4.8.0")

    assert (key, messages.Token("secret")) == messages.read_keyed(token)
    assert ("a/b", messages.Closed()) == messages.read_keyed(b"\x03a/b\x07")
    assert messages.read_keyed(b"\x09") is None


def test_keepalive_is_readable_by_providers_of_all_versions() -> None:
    """All versions read a document name first, and a one-byte ping crashes providers before version 4."""
    assert ("", messages.Presence(b"\x00")) == messages.read_keyed(messages.STILL_HERE)


@pytest.mark.parametrize(
    "data",
    [
        b"",
        b"\x00",
        b"\x00\x03\x00",
        b"\x00\x00\x01\x05",  # a state vector that announces five clients and has none
        b"\x00\x00\x03\x00\x01\x01",  # a state vector with trailing bytes
        b"\x00\x02\x7fshort",
        b"\x02\x02\x00",  # a message that only a node may send
        b"\x06\x00",
        b"\x07\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01",
        b"\xff" * 32,
    ],
)
def test_invalid_provider_messages_are_refused(data: bytes) -> None:
    with pytest.raises(Malformed):
        messages.read_all(data)


def test_answers_are_those_that_providers_read() -> None:
    assert b"\x00\x00\x01\x00" == messages.ask(b"\x00")
    assert b"\x00\x01\x02\x00\x00" == messages.answer(b"\x00\x00")
    assert b"\x00\x02" + pack_bytes(b"u" * 200) == messages.change(b"u" * 200)
    assert b"\x02\x01\x02no" == messages.denied("no", is_keyed=True)
    assert b"\x02\x00\x02no" == messages.denied("no", is_keyed=False)
    assert b"\x02\x02\x08readonly" == messages.let_in(may_write=False)
    assert (b"\x08\x01", b"\x08\x00") == (messages.saved(is_saved=True), messages.saved(is_saved=False))

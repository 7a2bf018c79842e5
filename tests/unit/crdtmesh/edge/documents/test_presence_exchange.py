"""Presence between nodes."""

from __future__ import annotations

import pytest

from crdtmesh.edge.documents.awareness import ClientState
from crdtmesh.edge.documents.encoding import Malformed
from crdtmesh.edge.documents.presence_exchange import MESSAGE_BYTES_SOFT, Name, PresenceUpdate, pack_news, read_news


def test_changes_arrive_unmodified_in_messages_of_bounded_size() -> None:
    picture = '{"face":"' + "x" * 10_000 + '"}'
    told = {
        Name("notes", f"room/{number}"): PresenceUpdate([ClientState(number, 1, picture)], asks=number == 3)
        for number in range(20)
    }

    sent = [*pack_news("here", told)]

    assert 1 < len(sent)
    assert max(len(message.payload) for message in sent) < MESSAGE_BYTES_SOFT + 20_000
    heard = {name: news for message in sent for name, news in read_news(message)[1].items()}
    assert told == heard
    assert {"here"} == {read_news(message)[0] for message in sent}


def test_invalid_presence_message_is_refused() -> None:
    [message] = pack_news("here", {Name("notes", "a"): PresenceUpdate([])})

    for other in (
        message._replace(type_url="other"),
        message._replace(publisher=None),
        message._replace(payload=message.payload[:-1]),
    ):
        with pytest.raises(Malformed):
            read_news(other)

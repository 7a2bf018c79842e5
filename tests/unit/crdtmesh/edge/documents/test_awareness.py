"""Presence messages in the format of the Yjs providers."""

from __future__ import annotations

import pytest

from crdtmesh.edge.documents.awareness import GONE, STATE_CHARS_MAX, ClientState, pack_states, read_states
from crdtmesh.edge.documents.encoding import Malformed


def test_states_are_read_as_they_were_packed() -> None:
    states = [ClientState(7, 1, '{"user":{"name":"Zoë"}}'), ClientState((1 << 53) - 1, 300, GONE)]

    assert states == read_states(pack_states(states))


@pytest.mark.parametrize(
    "text",
    [
        "",
        "{",
        "5",
        "[1]",
        '{"x":NaN}',
        '{"x":' + "[" * 10_000 + "]" * 10_000 + "}",
        '{"x":"' + "a" * STATE_CHARS_MAX + '"}',
    ],
)
def test_state_that_would_break_other_editors_is_dropped_and_its_sender_stays(text: str) -> None:
    reasons: list[str] = []
    good = ClientState(2, 1, "{}")

    assert [good] == read_states(pack_states([ClientState(1, 1, text), good]), reasons.append)
    assert ["presence"] == [reason.split()[0] for reason in reasons]


def test_invalid_states_are_refused() -> None:
    with pytest.raises(Malformed):
        read_states(pack_states([ClientState(1, 1, "{}")])[:-1])

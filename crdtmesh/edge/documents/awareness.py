"""The encoding of presence (the awareness protocol of y-protocols): a clock and a state for each client. No I/O.

A client renews its own state every 15 seconds, and increments its clock with each change.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable
from typing import Any, Final, NamedTuple, NoReturn

from crdtmesh.edge.documents.encoding import Reader, pack_number, pack_text

GONE: Final = "null"
"""The presence state of a client that has left."""

STATE_CHARS_MAX: Final = 16 * 1024
"""The size limit of a presence state.

A name, a colour and a selection take about 300 characters; a small avatar also fits.
"""


class ClientState(NamedTuple):
    """The presence state of one client.

    Attributes:
        client: the client's id in the document.
        clock: increases with each change.
        text: a JSON object, or `GONE`.
    """

    client: int
    clock: int
    text: str


def read_states(update: bytes, on_left_out: Callable[[str], object] | None = None) -> list[ClientState]:
    """Parses the presence states that a Yjs client sent, and drops those that are invalid or too large.

    Args:
        update: the client's awareness update.
        on_left_out: called with the reason for each dropped state. The sender stays connected, because its edits matter
            more than its presence.

    Raises:
        Malformed: the update cannot be parsed.
    """
    reader = Reader(update)
    states = []
    for _ in range(reader.number()):
        state = ClientState(reader.number(), reader.number(), reader.text())
        fault = _fault(state.text)
        if not fault:
            states.append(state)
        elif on_left_out is not None:
            on_left_out(f"{fault}; it is not shown to others")
    return states


def pack_states(states: Iterable[ClientState]) -> bytes:
    """Encodes states as an awareness update."""
    packed = [*map(pack_state, states)]
    return pack_number(len(packed)) + b"".join(packed)


def pack_state(state: ClientState) -> bytes:
    """Encodes one state of an awareness update."""
    return pack_number(state.client) + pack_number(state.clock) + pack_text(state.text)


def _fault(text: str) -> str:
    """Returns why a presence state must not be sent to other editors; empty if it is valid."""
    if text == GONE:
        return ""
    if len(text) > STATE_CHARS_MAX:
        return f"presence of at most {STATE_CHARS_MAX} characters expected, got {len(text)}"
    try:
        value: Any = json.loads(text, parse_constant=_refuse)
    except (ValueError, RecursionError) as error:
        return f"presence as a JSON object expected: {error!s:.128}"
    return "" if isinstance(value, dict) else f"presence as a JSON object expected, got {text[:64]!r}"


def _refuse(name: str) -> NoReturn:
    """Rejects `NaN` and the infinities, which Python's JSON parser accepts and browsers do not."""
    raise ValueError(f"{name} is not JSON")

"""Presence as providers write it (y-protocols' awareness): for each client a clock and the state that it shows.

A client renews its own state every 15 seconds, and raises its clock with each change. No I/O.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable
from typing import Any, Final, NamedTuple, NoReturn

from crdtmesh.edge.documents.encoding import Reader, pack_number, pack_text

GONE: Final = "null"
"""The state of a client that has left."""

STATE_CHARS_MAX: Final = 16 * 1024
"""Longest state: a name, a colour and a selection have some 300 characters; a small picture of a face fits too."""


class ClientState(NamedTuple):
    """The state that one client shows.

    Attributes:
        client: its id in the document.
        clock: grows with each change.
        text: a JSON object, or `GONE`.
    """

    client: int
    clock: int
    text: str


def read_states(update: bytes, on_left_out: Callable[[str], object] | None = None) -> list[ClientState]:
    """The states that a provider sent, without those that can't be shown to others.

    Args:
        update: the provider's awareness update.
        on_left_out: hears why a state was left out. Its sender goes on: people's edits are worth more.

    Raises:
        Malformed: they are none.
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
    """States as providers read them."""
    packed = [*map(pack_state, states)]
    return pack_number(len(packed)) + b"".join(packed)


def pack_state(state: ClientState) -> bytes:
    """One of them."""
    return pack_number(state.client) + pack_number(state.clock) + pack_text(state.text)


def _fault(text: str) -> str:
    """Why other providers would fail at a state; empty for a good one."""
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
    """Python reads `NaN`, and browsers don't."""
    raise ValueError(f"{name} is not JSON")

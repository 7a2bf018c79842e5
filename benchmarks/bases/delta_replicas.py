"""Replicas that synchronise only by full states or deltas, as baselines for `mesh_bytes`.

Each replica sends to its neighbours once per round. No message is lost, so nothing is resent or acknowledged. Replicas
exchange sets of whole updates, and the benchmark computes the size of each message.

Source: Enes, Almeida, Baquero, Leitao, ICDE 2019. BP omits updates that came from the receiver, and RR keeps only the
new part of a received delta.
"""

from __future__ import annotations

from collections.abc import Sequence

Update = tuple[int, int]
"""Who made it, and in which round."""

Message = frozenset[Update]
"""Updates whose join is sent."""


class FullState:
    """A replica that sends its full state whenever it has changed."""

    def __init__(self) -> None:
        self.known: Message = frozenset()
        self.is_changed = False

    def receive(self, message: Message, source: int | None) -> None:
        """Receives a neighbour's message, or a local update if `source` is None."""
        news = message - self.known
        if news:
            self.known |= news
            self.keep(message, news, source)

    def keep(self, message: Message, news: Message, source: int | None) -> None:
        """Records what the next round must send."""
        self.is_changed = True

    def messages(self, neighbours: Sequence[int]) -> dict[int, Message]:
        """Returns the message for each neighbour in this round."""
        is_changed, self.is_changed = self.is_changed, False
        return dict.fromkeys(neighbours, self.known) if is_changed else {}


class PlainDelta(FullState):
    """A replica that sends the join of all messages since the last round that contained anything new."""

    def __init__(self) -> None:
        super().__init__()
        self.buffer: Message = frozenset()

    def keep(self, message: Message, news: Message, source: int | None) -> None:
        """Buffers the whole message."""
        self.buffer |= message

    def messages(self, neighbours: Sequence[int]) -> dict[int, Message]:
        """Sends the join of the buffer to all neighbours."""
        kept, self.buffer = self.buffer, frozenset()
        return dict.fromkeys(neighbours, kept) if kept else {}


class BpRr(FullState):
    """A replica that buffers only the new part of a message (RR), and does not send it back to its source (BP)."""

    def __init__(self) -> None:
        super().__init__()
        self.buffer: list[tuple[Message, int | None]] = []

    def keep(self, message: Message, news: Message, source: int | None) -> None:
        """Buffers the new updates with their source."""
        self.buffer.append((news, source))

    def messages(self, neighbours: Sequence[int]) -> dict[int, Message]:
        """Sends each neighbour the join of the updates that came from other sources."""
        kept, self.buffer = self.buffer, []
        groups = {
            each: frozenset[Update]().union(*(news for news, source in kept if source != each)) for each in neighbours
        }
        return {each: group for each, group in groups.items() if group}

"""The broadcast queue: updates that are piggybacked on other packets, each a limited number of times.

To fill a packet, the queue prefers the updates that were sent least often, then the largest that still fits, then the
newest. New updates therefore spread first, and packets are well filled.

Source: SWIM (Das, Gupta, Motivala 2002), section 4.1, and memberlist's picking order.
"""

from bisect import bisect_left, insort
from dataclasses import dataclass
from typing import NewType

Ticket = NewType("Ticket", int)
"""Identifies one queued message. Later messages have greater tickets."""


@dataclass(slots=True)
class _Item:
    ticket: Ticket
    key: str | None
    message: bytes
    transmits: int = 0

    @property
    def order(self) -> tuple[int, int, int]:
        return (self.transmits, -len(self.message), -self.ticket)


class BroadcastQueue:
    """A queue in which each message is transmitted a limited number of times.

    A message with a key replaces the queued message with the same key. A message that was replaced, evicted or sent
    often enough is *finished*, and `take_finished` returns its ticket once.

    Args:
        items_max: capacity. If the queue is full, a new message evicts the message that was sent most often.
    """

    def __init__(self, items_max: int) -> None:
        self._items_max = items_max
        self._by_key: dict[str, _Item] = {}
        self._by_ticket: dict[Ticket, _Item] = {}
        self._order: list[tuple[int, int, int]] = []
        self._finished: list[Ticket] = []
        self._next = 1
        self.size_bytes = 0

    def __len__(self) -> int:
        return len(self._by_ticket)

    def __contains__(self, ticket: Ticket) -> bool:
        """Whether the message is still queued."""
        return ticket in self._by_ticket

    def put(self, message: bytes, *, key: str | None = None) -> Ticket:
        """Queues a message.

        Complexity: O(queued), one memory move.
        """
        if key is not None and key in self._by_key:
            self._drop(self._by_key[key])
        if len(self._by_ticket) >= self._items_max:
            self._drop(self._by_ticket[Ticket(-self._order[-1][2])])
        item = _Item(Ticket(self._next), key, message)
        self._next += 1
        self._by_ticket[item.ticket] = item
        self.size_bytes += len(message)
        if key is not None:
            self._by_key[key] = item
        insort(self._order, item.order)
        return item.ticket

    def pick(self, room_bytes: int, *, overhead_bytes: int, limit: int, count_max: int | None = None) -> list[bytes]:
        """Selects the messages for one packet, and counts one transmission for each.

        Args:
            room_bytes: space available for all messages.
            overhead_bytes: added to the length of each message.
            limit: number of transmissions after which a message is finished. Each message is sent at least once.
            count_max: maximum number of messages to select, or None if only the space limits them.

        Complexity: O(picked x log queued), plus a memory move for each.
        """
        picked: list[_Item] = []
        order, index = self._order, 0
        while index < len(order) and (count_max is None or len(picked) < count_max):
            transmits, negative_size, negative_ticket = order[index]
            size = overhead_bytes - negative_size
            if size > room_bytes:
                # The order is by transmit count, then by falling size. Skip the messages with this count that are too
                # large.
                index = bisect_left(order, (transmits, overhead_bytes - room_bytes, -self._next), index + 1)
                continue
            room_bytes -= size
            picked.append(self._by_ticket[Ticket(-negative_ticket)])
            index += 1
        return self._transmit(picked, limit)

    def pick_larger(self, size_bytes: int, *, limit: int) -> list[bytes]:
        """Selects all messages of more than `size_bytes`, and counts one transmission for each, as `pick` does.

        Complexity: O(queued).
        """
        return self._transmit([item for item in self._by_ticket.values() if len(item.message) > size_bytes], limit)

    def _transmit(self, picked: list[_Item], limit: int) -> list[bytes]:
        for item in picked:
            if item.transmits + 1 >= limit:
                self._drop(item)
            else:
                del self._order[bisect_left(self._order, item.order)]
                item.transmits += 1
                insort(self._order, item.order)
        return [item.message for item in picked]

    def take_finished(self) -> list[Ticket]:
        """Returns the tickets of the messages that have left the queue since the last call."""
        finished, self._finished = self._finished, []
        return finished

    def _drop(self, item: _Item) -> None:
        del self._order[bisect_left(self._order, item.order)]
        del self._by_ticket[item.ticket]
        self.size_bytes -= len(item.message)
        if item.key is not None:
            del self._by_key[item.key]
        self._finished.append(item.ticket)


def transmit_limit(members: int, *, multiplier: int) -> int:
    """How often an update is sent: `multiplier` times the number of decimal digits of `members`."""
    # For integers the digit count equals ceil(log10(members + 1)), and avoids floating-point rounding.
    return multiplier * (len(str(members)) if members else 0)

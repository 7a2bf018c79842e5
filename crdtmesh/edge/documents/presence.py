"""Presence in one document, across all nodes: the current state of each client, and the changes to send. No I/O.

Providers echo everything they receive about each other, including that a client has left. Each client id therefore has
an owner: the local connection or the other node that introduced it. While the owner is present, states that others send
for the id are ignored. Once the owner is gone, the client may return on another connection or another node.

A client is present for as long as its connection is. Providers drop a state after 30 s without renewal, and browsers
throttle the timers of hidden pages, so the node renews states on the clients' behalf by incrementing their clocks. It
also renews them when a client joins: a provider that lost its connection forgets the other clients but keeps their
clocks, and accepts only higher clocks.

After a renewal the node's clock is ahead of the client's own, so the node sends the client its own state with the next
clock. The client adopts that clock if it has changed nothing meanwhile, and otherwise has already reached it. Advancing
by two would overwrite a change in flight, either directly or through another window of the same browser, which forwards
the states that it receives. The client's clock is therefore advanced by only one per `sweep`.

Changes accumulate until they are taken, and only the last state of each client is sent, so a flood is not amplified.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import Final, TypeAlias

from crdtmesh.edge.documents.awareness import GONE, ClientState

Owner: TypeAlias = int | str
"""The source of a client id: the number of a connection of this node, or the name of another node."""

# How often a presence state is renewed. Editors drop a client after 30 s without an update.
RENEWAL_NS: Final = 12_000_000_000

# How long a client of another node may go without renewal. With a sweep every two seconds, a client that vanished is
# gone everywhere within 30 s.
SILENCE_NS_MAX: Final = 27_000_000_000

# How long a client that has left is remembered, from its last change or renewal. No echo is in flight that long.
REMEMBERED_NS: Final = 60_000_000_000

CLIENTS_MAX: Final = 1_000
"""The limit of client ids in one document, including clients that have left but are still remembered."""

OWN_CLIENTS_MAX: Final = 64
"""The limit of client ids on one connection. An editor has one; a server that relays for its users has several."""


@dataclass(slots=True)
class _Client:
    """The presence record of one Yjs client. Its clock is the version number of its state.

    Attributes:
        state: the latest state, with the clock that is sent to others.
        heard: the latest clock that the owner sent for this client.
        owner: the connection or node that introduced the client. It is kept after the client has left.
        is_itself: whether the client is the connection's own provider, which always sends its own state first.
        seen_ns: when the state was last changed or renewed.
        offered: the latest clock with which the client was sent its own state.
    """

    state: ClientState
    heard: int
    owner: Owner
    is_itself: bool
    seen_ns: int
    offered: int = 0

    @property
    def is_there(self) -> bool:
        return self.state.text != GONE

    @property
    def is_behind(self) -> bool:
        """Whether this is a connection's own provider, and the state's clock is above any that it sent or was sent."""
        return self.is_itself and max(self.heard, self.offered) < self.state.clock


class Presence:
    """The presence in one document.

    Args:
        is_reached: returns whether another node is reachable. Clients of an unreachable node may reconnect here.
    """

    __slots__ = ("_clients", "_has_come", "_is_reached", "_own", "_untold", "_untold_elsewhere")

    def __init__(self, is_reached: Callable[[str], bool]) -> None:
        self._is_reached = is_reached
        self._clients: dict[int, _Client] = {}
        # Clients whose latest state must be sent to local connections, and to other nodes.
        self._untold: dict[int, None] = {}
        self._untold_elsewhere: dict[int, None] = {}
        # Local clients that must be sent their own state with the next clock.
        self._own: dict[int, None] = {}
        self._has_come = False

    def take(self, owner: Owner, states: Iterable[ClientState], *, now_ns: int) -> bool:
        """Applies presence states from a connection or another node. Returns True if a client joined locally.

        Complexity: O(states), and O(clients) for each client that joins.
        """
        has_come = False
        for state in states:
            known = self._clients.get(state.client)
            if known is not None and known.is_there and known.owner == owner:
                is_itself = known.is_itself
                if state.clock < known.heard or (state.clock == known.heard and state.text != GONE):
                    continue
                if isinstance(owner, int) and state.text == known.state.text and state.clock <= known.state.clock:
                    known.heard = state.clock  # the client has adopted our clock
                    continue
            else:
                if state.text == GONE or not self._may_come(owner, known):
                    continue
                is_itself = self._is_silent(owner) or (known is not None and known.owner == owner and known.is_itself)
                has_come = has_come or isinstance(owner, int)
                speaks = known is not None and known.is_there and isinstance(known.owner, int)
                if known is not None and speaks and state.clock <= known.state.clock:
                    # Another browser window forwarded this state before the client itself sent it. Transfer the
                    # ownership.
                    known.owner, known.is_itself = owner, True
                    continue
            clock = state.clock if known is None else max(known.state.clock + 1, state.clock)
            self._clients[state.client] = _Client(state._replace(clock=clock), state.clock, owner, is_itself, now_ns)
            self._tell(state.client, owner)
        return has_come

    def renew(self) -> None:
        """Makes the next sweep resend all local presence states, because a reconnected editor may have dropped them."""
        self._has_come = True

    def tell_elsewhere(self) -> None:
        """Queues the states of all local clients for other nodes, because a node has requested them."""
        for number, client in self._clients.items():
            if client.is_there and isinstance(client.owner, int):
                self._untold_elsewhere[number] = None

    def leave(self, owner: Owner) -> None:
        """Marks the clients of a closed connection as gone."""
        for client in self._clients.values():
            if client.owner == owner and client.is_there:
                self._lose(client)

    def sweep(self, *, now_ns: int) -> None:
        """Renews local clients, expires remote clients that were not renewed, and forgets clients that left long ago.

        Call this every few seconds. The interval must be long enough that a change which a client sent before it
        received its renewed state arrives before the next sweep.
        """
        has_come, self._has_come = self._has_come, False
        for number, client in list(self._clients.items()):
            silent_ns = now_ns - client.seen_ns
            if not client.is_there:
                if silent_ns > REMEMBERED_NS:
                    del self._clients[number]
            elif isinstance(client.owner, int):
                if silent_ns >= RENEWAL_NS or (has_come and not client.is_behind):
                    client.state = client.state._replace(clock=client.state.clock + 1)
                    client.seen_ns = now_ns
                    self._tell(number, client.owner)
                if client.is_behind:
                    client.offered = max(client.heard, client.offered) + 1
                    self._own[number] = None
            elif silent_ns > SILENCE_NS_MAX:
                self._lose(client)

    def states(self) -> list[ClientState]:
        """Returns the states of all present clients."""
        return [client.state for client in self._clients.values() if client.is_there]

    def owner(self, number: int) -> Owner | None:
        """Returns the connection or node that introduced a client, or None if the client is unknown."""
        client = self._clients.get(number)
        return None if client is None else client.owner

    def take_untold(self) -> list[ClientState]:
        """Returns and clears the states to send to local connections. Do not send a state to its own owner."""
        untold, self._untold = self._untold, {}
        return [self._clients[number].state for number in untold if number in self._clients]

    def take_untold_elsewhere(self) -> list[ClientState]:
        """Returns and clears the states to send to other nodes. Each node sends only its own clients' states."""
        untold, self._untold_elsewhere = self._untold_elsewhere, {}
        return [self._clients[number].state for number in untold if number in self._clients]

    def take_own(self) -> list[tuple[int, ClientState]]:
        """Returns and clears the states to send to their own connections, so that the clients adopt our clocks."""
        own, self._own = self._own, {}
        return [
            (client.owner, client.state._replace(clock=client.offered))
            for number in own
            if (client := self._clients.get(number)) and client.is_there and isinstance(client.owner, int)
        ]

    def _lose(self, client: _Client) -> None:
        client.state = client.state._replace(text=GONE)
        self._tell(client.state.client, client.owner)

    def _tell(self, number: int, owner: Owner) -> None:
        self._untold[number] = None
        if isinstance(owner, int):
            self._untold_elsewhere[number] = None

    def _may_come(self, owner: Owner, known: _Client | None) -> bool:
        """Whether a connection or node may claim a client id, which must be new, gone, or from an unreachable node.

        A provider may also claim its own id from another window of its browser, which forwarded its state first.
        """
        if known is not None and known.is_there:
            if isinstance(known.owner, str):
                return not self._is_reached(known.owner)
            return not known.is_itself and self._is_silent(owner)
        if isinstance(owner, str):
            return known is not None or len(self._clients) < CLIENTS_MAX
        if known is not None:
            return known.owner == owner or self._is_silent(owner)  # otherwise it only echoes a received state
        own = sum(client.owner == owner for client in self._clients.values())
        return own < OWN_CLIENTS_MAX and len(self._clients) < CLIENTS_MAX

    def _is_silent(self, owner: Owner) -> bool:
        """Whether `owner` is a local connection that has not introduced any client yet."""
        return isinstance(owner, int) and all(client.owner != owner for client in self._clients.values())

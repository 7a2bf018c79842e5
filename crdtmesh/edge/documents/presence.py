"""Presence at one document, on all nodes: the states of clients that count, and those that others are to hear of.

Providers send back all that they hear of each other, also that somebody has gone. So a client id belongs to the owner
that brought it first, a connection here or another node, for as long as that owner is there: states that others send
for the id change nothing. A client may come again by another connection, also at another node, when its owner has gone.

A client is there for as long as its connection. Browsers let the timers of hidden pages rest, so the node renews for
them the states that others forget after 30 s. It does so as well when somebody comes: a provider that loses a
connection forgets the others and not their clocks, and takes later ones only.

A renewed clock is one step ahead of the client's own, so the client is told its own state with it. It takes that if it
has changed nothing meanwhile, and else is there already. Two steps would overwrite a change that is under way; so
would another window of the same browser, which passes on the states that it hears. Hence one step at each `sweep`.

Changes gather until they are taken, and only the last one of each client is told: a flood costs its sender. No I/O.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import Final, TypeAlias

from crdtmesh.edge.documents.awareness import GONE, ClientState

Owner: TypeAlias = int | str
"""The source of a client id: the number of a connection of this node, or the name of another node."""

# Editors forget a client of which they have heard nothing for 30 s.
RENEWAL_NS: Final = 12_000_000_000

# Of a client at another node. With a sweep every two seconds, one that vanished is gone within 30 s everywhere.
SILENCE_NS_MAX: Final = 27_000_000_000

# Longer than an echo is under way.
REMEMBERED_NS: Final = 60_000_000_000

CLIENTS_MAX: Final = 1_000
"""Client ids of one document, those included that have gone a minute ago."""

OWN_CLIENTS_MAX: Final = 64
"""Client ids of one connection. An editor has one; a server that speaks for its users has some."""


@dataclass(slots=True)
class _Client:
    """The record of a client.

    Attributes:
        state: the last one, with the clock that others hear.
        heard: the last clock that its owner had for it.
        owner: the connection or node that brought the client; the last one that did, for a client that has gone.
        is_itself: whether it is the provider at the other end of its connection, which speaks of itself first.
        seen_ns: when others heard of it last.
        offered: the last clock with which it was told its own state.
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
        """Whether others hear a later clock than a provider has for itself."""
        return self.is_itself and max(self.heard, self.offered) < self.state.clock


class Presence:
    """The presence at one document.

    Args:
        is_reached: whether another node can be heard. The clients of one that can't may go on here.
    """

    __slots__ = ("_clients", "_has_come", "_is_reached", "_own", "_untold", "_untold_elsewhere")

    def __init__(self, is_reached: Callable[[str], bool]) -> None:
        self._is_reached = is_reached
        self._clients: dict[int, _Client] = {}
        # Clients whose last state is to be told to connections here, and to other nodes.
        self._untold: dict[int, None] = {}
        self._untold_elsewhere: dict[int, None] = {}
        # Clients here that are to hear their own state, with the next clock.
        self._own: dict[int, None] = {}
        self._has_come = False

    def take(self, owner: Owner, states: Iterable[ClientState], *, now_ns: int) -> bool:
        """Takes states from a connection or another node; whether a client has come by a connection.

        Complexity: O(states), and O(clients) for a client that comes.
        """
        has_come = False
        for state in states:
            known = self._clients.get(state.client)
            if known is not None and known.is_there and known.owner == owner:
                is_itself = known.is_itself
                if state.clock < known.heard or (state.clock == known.heard and state.text != GONE):
                    continue
                if isinstance(owner, int) and state.text == known.state.text and state.clock <= known.state.clock:
                    known.heard = state.clock  # it goes on from our clock
                    continue
            else:
                if state.text == GONE or not self._may_come(owner, known):
                    continue
                is_itself = self._is_silent(owner) or (known is not None and known.owner == owner and known.is_itself)
                has_come = has_come or isinstance(owner, int)
                speaks = known is not None and known.is_there and isinstance(known.owner, int)
                if known is not None and speaks and state.clock <= known.state.clock:
                    # Another window passed on the state that this one sends a little later by itself.
                    known.owner, known.is_itself = owner, True
                    continue
            clock = state.clock if known is None else max(known.state.clock + 1, state.clock)
            self._clients[state.client] = _Client(state._replace(clock=clock), state.clock, owner, is_itself, now_ns)
            self._tell(state.client, owner)
        return has_come

    def renew(self) -> None:
        """A newcomer may have forgotten the clients of this node: with the next sweep all hear of them."""
        self._has_come = True

    def tell_elsewhere(self) -> None:
        """Has other nodes hear of the clients of this one: one of them wants to know."""
        for number, client in self._clients.items():
            if client.is_there and isinstance(client.owner, int):
                self._untold_elsewhere[number] = None

    def leave(self, owner: Owner) -> None:
        """A connection has ended: its clients have gone, unless they come again."""
        for client in self._clients.values():
            if client.owner == owner and client.is_there:
                self._lose(client)

    def sweep(self, *, now_ns: int) -> None:
        """Renews the clients of this node, lets those go that their node has forgotten, and forgets those long gone.

        To be called every some seconds: a change that a client sends before it hears a state has to come before the
        next sweep.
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
        """The states of all clients that are there."""
        return [client.state for client in self._clients.values() if client.is_there]

    def owner(self, number: int) -> Owner | None:
        """The connection or node that brought a client; None for one that nobody knows."""
        client = self._clients.get(number)
        return None if client is None else client.owner

    def take_untold(self) -> list[ClientState]:
        """The states that connections here are to hear, emptied; each but its own client's."""
        untold, self._untold = self._untold, {}
        return [self._clients[number].state for number in untold if number in self._clients]

    def take_untold_elsewhere(self) -> list[ClientState]:
        """The states that other nodes are to hear, emptied: each node speaks for its own connections."""
        untold, self._untold_elsewhere = self._untold_elsewhere, {}
        return [self._clients[number].state for number in untold if number in self._clients]

    def take_own(self) -> list[tuple[int, ClientState]]:
        """The states that connections are to hear of their own clients so that these go on from our clocks, emptied."""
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
        """Whether somebody may bring a client: one that is new, has gone, or came by a node that is out of reach.

        Another window of its browser may have heard of it first, and have spoken for it until now.
        """
        if known is not None and known.is_there:
            if isinstance(known.owner, str):
                return not self._is_reached(known.owner)
            return not known.is_itself and self._is_silent(owner)
        if isinstance(owner, str):
            return known is not None or len(self._clients) < CLIENTS_MAX
        if known is not None:
            return known.owner == owner or self._is_silent(owner)  # else it is an echo
        own = sum(client.owner == owner for client in self._clients.values())
        return own < OWN_CLIENTS_MAX and len(self._clients) < CLIENTS_MAX

    def _is_silent(self, owner: Owner) -> bool:
        """Whether somebody is a connection here that has brought no client yet."""
        return isinstance(owner, int) and all(client.owner != owner for client in self._clients.values())

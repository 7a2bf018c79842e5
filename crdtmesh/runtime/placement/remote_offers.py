"""The actors that other live nodes can run (their *offers*), and "did you mean" suggestions for unknown names.

The node reads the offers from the replicated system `_mesh`, and passes on only those of live members.
"""

import difflib
import unicodedata
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from itertools import islice
from typing import Final

from crdtmesh.runtime.address import ActorAddress, declared_as
from crdtmesh.runtime.definition import Channel, Kind
from crdtmesh.runtime.messages import ActorOffer, Offers
from crdtmesh.runtime.placement.per_node import PerNodeActors

# The most known names that are searched for a "did you mean" suggestion. A comparison costs about 5 µs, so a search
# costs at most 2.5 ms.
NAMES_COMPARED_MAX: Final = 512


class RemoteOffers:
    """The actors that other nodes have announced that they can run (their *offers*).

    Attributes:
        read_only: live nodes whose disk has failed. They offer no actors and cannot complete any work.
        ever_offered: whether the last announcement of any node, live or not, offers an actor.
        with_levels: the offers in those announcements that declare a write level.
    """

    def __init__(self, per_node: PerNodeActors) -> None:
        self._per_node = per_node
        self._nodes: dict[ActorAddress, tuple[str, ...]] = {}
        self._offers: dict[ActorAddress, ActorOffer] = {}
        self.templates: set[ActorAddress] = set()
        self.has_write_levels = False
        self.with_levels: Mapping[ActorAddress, ActorOffer] = {}
        self._last_with_retries: dict[ActorAddress, ActorOffer] = {}
        self._by_actor: dict[ActorAddress, dict[str, ActorOffer]] = {}
        self._consumers: dict[tuple[ActorAddress, str], list[tuple[str, int]]] = {}
        self._live: frozenset[str] = frozenset()
        self._by_node: Mapping[str, Offers] = {}
        self._hosted_here: frozenset[ActorAddress] = frozenset()
        self._avoided: frozenset[str] = frozenset()
        self._displaced: dict[ActorAddress, dict[str, ActorOffer]] = {}
        # When each actor that has lost its last offer is forgotten.
        self._departed_until_ns: dict[ActorAddress, int] = {}
        self.read_only: Collection[str] = ()
        self.ever_offered: Callable[[ActorAddress], bool] = lambda _: False

    def replace(self, offers: Mapping[str, Offers]) -> None:
        """Replaces the lists of actors that the other live nodes host, given by node name. Complexity: O(actors)."""
        self._live, self._by_node = frozenset(offers), offers
        nodes: dict[ActorAddress, list[str]] = {}
        self._offers, self._by_actor, self._consumers = {}, {}, {}
        replaceable = set(self._hosted_here)
        self._displaced = {}
        avoided = self._avoided
        if avoided:
            replaceable.update(offer.address for node in self._live - avoided for offer in offers[node])
        for node in sorted(offers):
            for offer in offers[node]:
                if offer.is_per_node:
                    self._per_node.templates.add(offer.address)
                elif node in avoided and offer.address in replaceable:
                    self._displaced.setdefault(offer.address, {})[node] = offer
                    continue
                nodes.setdefault(offer.address, []).append(node)
                self._offers.setdefault(offer.address, offer)
                self._by_actor.setdefault(offer.address, {})[node] = offer
                for action, host in offer.consumers:
                    self._consumers.setdefault((offer.address, action), []).append((node, host))
        self._nodes = {address: tuple(names) for address, names in nodes.items()}
        self.templates = {address for address, offer in self._offers.items() if offer.kind is Kind.UNNAMED}
        self.has_write_levels = any(offer.write_level for offer in self._offers.values())
        for address, offer in self._offers.items():
            if offer.retries:
                self._last_with_retries[address] = offer
            else:
                self._last_with_retries.pop(address, None)

    def avoid(self, nodes: frozenset[str], hosted_here: frozenset[ActorAddress]) -> bool:
        """Sets the live nodes whose offers count only if no other node has the actor; see `liveness`.

        `hosted_here` has the actors that this node can run in their place. Returns whether either set has changed.
        """
        if nodes == self._avoided and hosted_here == self._hosted_here:
            return False
        self._avoided, self._hosted_here = nodes, hosted_here
        self.replace(self._by_node)
        return True

    def remember_departures(self, offers: Mapping[str, Offers], *, now_ns: int, until_ns: int) -> None:
        """Remembers the actors that `offers` no longer has, and forgets earlier ones. Call it before `replace`."""
        staying = {offer.address for each in offers.values() for offer in each}
        departed = {address: end_ns for address, end_ns in self._departed_until_ns.items() if now_ns < end_ns}
        departed.update({address: until_ns for address in self._offers if address not in staying})
        self._departed_until_ns = departed

    def has_just_departed(self, address: ActorAddress, now_ns: int) -> bool:
        """Whether the last remote host of an actor or its template has left so recently that it may be restarting."""
        return now_ns < self._departed_until_ns.get(declared_as(address), 0)

    def displaced(self, address: ActorAddress) -> Mapping[str, ActorOffer]:
        """Returns the offers of an actor that do not count, because their nodes are avoided."""
        return self._displaced.get(declared_as(address), {})

    def nodes(self, address: ActorAddress) -> tuple[str, ...]:
        """Returns the sorted names of the other live nodes that host an actor or, for an instance, its template."""
        if self._per_node.is_instance(address):
            return tuple(self.by_node(address))
        return self._nodes.get(declared_as(address), ())

    def by_node(self, address: ActorAddress) -> Mapping[str, ActorOffer]:
        """Returns how each other live node that hosts an actor describes it, by node name."""
        offers = self._by_actor.get(declared_as(address), {})
        if self._per_node.is_instance(address):
            return {address.name: offers[address.name]} if address.name in offers else {}
        return offers

    def consumers(self, actor: ActorAddress, action: str) -> list[tuple[str, int]]:
        """Returns (node, host) for each remote host that takes a share of the messages for a subscriber's action."""
        return self._consumers.get((actor, action), [])

    @property
    def live(self) -> frozenset[str]:
        """The other live nodes that have announced their actors since they started, except read-only nodes."""
        return self._live

    def has_actors(self, node: str) -> bool:
        """Whether another live node hosts any actor."""
        return bool(self._by_node.get(node))

    def is_live(self, node: str) -> bool:
        """Whether another node is alive, is not read-only, and has announced its actors since it started."""
        return node in self._live

    @property
    def has_timed_actors(self) -> bool:
        """Whether another node has announced an actor with timers."""
        return any(offer.is_timed for offer in self._offers.values())

    def offer(self, address: ActorAddress) -> ActorOffer | None:
        """Returns an actor as another node describes it; None if no other node hosts it.

        If several nodes host it, the node whose name sorts first is used, or the node of a per-node instance.
        """
        if self._per_node.is_instance(address) and (own := self.by_node(address)):
            return own[address.name]
        return self._offers.get(declared_as(address))

    def offer_with_retries(self, address: ActorAddress) -> ActorOffer | None:
        """Returns another node's latest description of an actor if that includes retry policies; otherwise None.

        The description is kept after the actor's hosts have left, because a handler's error may arrive later than that
        news, and the retry policy must still apply.
        """
        return self._last_with_retries.get(declared_as(address))

    def channels(self) -> Iterator[tuple[ActorAddress, tuple[Channel, ...]]]:
        """Yields each named actor that subscribes to topics, with these topics."""
        for address, offer in self._offers.items():
            if offer.channels and offer.kind is not Kind.UNNAMED:
                yield address, offer.channels

    def names(self, system: str) -> Iterable[str]:
        """Returns the names of the actors of a system that other nodes host."""
        return (address.name for address in self._offers if address.system == system)

    def hosting(self) -> dict[str, str]:
        """Returns the systems that other nodes host, each with the name of one such node."""
        return {address.system: nodes[0] for address, nodes in self._nodes.items()}

    def systems(self) -> Iterable[str]:
        """Yields the system name of each actor that another node hosts, with duplicates."""
        return (address.system for address in self._offers)


def hint(name: str, known: Iterable[str]) -> str:
    """Returns a "did you mean" suffix for an error message; empty if no known name is similar."""
    nearest = nearest_name(name, known)
    if nearest is None:
        return ""
    # Two names can look the same and still differ: macOS may encode an accented letter as two code points.
    looks_same = unicodedata.normalize("NFC", name) == unicodedata.normalize("NFC", nearest)
    why = ", which looks the same but encodes its accents differently (Unicode NFC and NFD)" if looks_same else ""
    return f"; did you mean {nearest!r}{why}?"


def nearest_name(name: str, known: Iterable[str]) -> str | None:
    """Returns the name most similar to `name` among the first `NAMES_COMPARED_MAX` known; None if none is similar."""
    close = difflib.get_close_matches(name[:256], islice(known, NAMES_COMPARED_MAX), n=1)
    return close[0] if close else None

"""The member table: its entries, the random probe order, random sampling, and the removal of old entries.

Entries are immutable, so a member that was returned to a caller never changes. `rules` decides which claims may change
an entry.
"""

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import cached_property
from random import Random

from gossip.codec import pack_node_state
from gossip.identity import Endpoint, NodeName
from gossip.messages import Alive, MemberState, NodeState
from gossip.serf import decode_tags


@dataclass(frozen=True, kw_only=True)
class Member:
    """An immutable snapshot of one node's entry in the member table.

    `address` holds the raw address bytes that the node announced. `meta` is application data that SWIM does not
    interpret. `changed_ns` is the local time of the last change of `state`.
    """

    name: NodeName
    endpoint: Endpoint
    address: bytes
    incarnation: int
    state: MemberState
    meta: bytes
    versions: bytes
    changed_ns: int

    @property
    def is_alive(self) -> bool:
        """Whether the state is alive, and not suspect, dead or left."""
        return self.state is MemberState.ALIVE

    @property
    def is_present(self) -> bool:
        """Whether the member is considered running, meaning alive or suspect."""
        return self.state in (MemberState.ALIVE, MemberState.SUSPECT)

    @cached_property
    def tags(self) -> dict[str, str]:
        """The metadata read as Serf's tags."""
        return decode_tags(self.meta)

    def announcement(self) -> Alive:
        """Returns the alive message that this member would send about itself."""
        return Alive(
            incarnation=self.incarnation,
            node=self.name,
            address=self.address,
            port=self.endpoint.port,
            meta=self.meta,
            versions=self.versions,
        )

    @cached_property
    def entry(self) -> NodeState:
        """This member as an entry of a push/pull."""
        return NodeState(
            node=self.name,
            address=self.address,
            port=self.endpoint.port,
            incarnation=self.incarnation,
            state=self.state,
            meta=self.meta,
            versions=self.versions,
        )

    @cached_property
    def packed_entry(self) -> bytes:
        """The encoded `entry`. It is cached because every exchange sends it and compares it with the peer's bytes."""
        return pack_node_state(self.entry)


class MemberTable:
    """All known members by name, this node included.

    Args:
        rng: source of the probe order and of random choices.
    """

    def __init__(self, rng: Random) -> None:
        self._rng = rng
        self._members: dict[NodeName, Member] = {}
        self._names: dict[Endpoint, NodeName] = {}
        self._probe_order: list[NodeName] = []
        self._probe_index = 0

    def __len__(self) -> int:
        return len(self._members)

    def __iter__(self) -> Iterator[Member]:
        return iter(self._members.values())

    def get(self, name: NodeName) -> Member | None:
        """The entry of that name."""
        return self._members.get(name)

    def at(self, endpoint: Endpoint) -> Member | None:
        """Returns the member that most recently announced this endpoint, or None."""
        name = self._names.get(endpoint)
        return None if name is None else self._members.get(name)

    def packed_entries(self) -> dict[bytes, NodeState]:
        """Returns the push/pull entries of all members, keyed by their encoded bytes.

        Complexity: O(members); rebuilt on each call, because keeping it up to date would cost more.
        """
        return {member.packed_entry: member.entry for member in self._members.values()}

    def put(self, member: Member) -> None:
        """Adds or replaces an entry; a new one gets a random place in the probe order.

        Complexity: O(1) to replace, O(members) to add.
        """
        old = self._members.get(member.name)
        if old is None:
            self._probe_order.insert(self._rng.randrange(len(self._probe_order) + 1), member.name)
        elif old.endpoint != member.endpoint:
            self._unindex(old)
        self._members[member.name] = member
        self._names[member.endpoint] = member.name

    def next_to_probe(self) -> NodeName | None:
        """Returns the next name in the probe order, or None after a full pass. The caller must then `reshuffle`."""
        if self._probe_index >= len(self._probe_order):
            return None
        self._probe_index += 1
        return self._probe_order[self._probe_index - 1]

    def reshuffle(self, *, forget_before_ns: int) -> None:
        """Starts a new probe pass in random order, and drops members that died or left by `forget_before_ns`.

        Complexity: O(members).
        """
        for member in list(self._members.values()):
            if not member.is_present and member.changed_ns <= forget_before_ns:
                del self._members[member.name]
                self._unindex(member)
        self._probe_order = [name for name in self._probe_order if name in self._members]
        self._rng.shuffle(self._probe_order)
        self._probe_index = 0

    def sample(self, count: int, wanted: Callable[[Member], bool]) -> list[Member]:
        """Up to `count` different members that `wanted` accepts, chosen at random.

        In a large table it examines only 3 x count random entries, so it may return fewer than `count` although more
        qualify.

        Complexity: O(count) in a large table, O(members) in one smaller than 3 x count.
        """
        size = len(self._probe_order)
        if size < 3 * count:
            order = self._rng.sample(self._probe_order, size)
        else:
            order = [self._probe_order[self._rng.randrange(size)] for _ in range(3 * count)]
        chosen: dict[NodeName, Member] = {}
        for name in order:
            if len(chosen) == count:
                break
            member = self._members[name]
            if name not in chosen and wanted(member):
                chosen[name] = member
        return list(chosen.values())

    def _unindex(self, member: Member) -> None:
        if self._names.get(member.endpoint) == member.name:
            del self._names[member.endpoint]

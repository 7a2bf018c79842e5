"""Tombstones of the Serf layer: members that failed or left, kept so that Serf's tools can still list them.

The SWIM layer drops such members after half a minute, so that their names are soon free again. Tombstones let an
operator see in the morning which members failed during the night.
"""

from collections.abc import Iterable
from dataclasses import replace

from gossip.identity import NodeName
from gossip.members import Member
from gossip.messages import MemberState


class Tombstones:
    """The last entry of each member that is gone.

    Args:
        life_ns: how long an entry is kept.
        members_max: how many are kept; the members that have been gone longest are evicted.
    """

    def __init__(self, *, life_ns: int, members_max: int) -> None:
        self._life_ns = life_ns
        self._members_max = members_max
        self._members: dict[NodeName, Member] = {}

    def add(self, member: Member) -> None:
        """Records a member that failed or left."""
        self._members.pop(member.name, None)
        if len(self._members) >= self._members_max:
            del self._members[next(iter(self._members))]
        self._members[member.name] = member

    def set_left(self, name: NodeName) -> None:
        """Changes a failed member's state to left, after a leave intent for it."""
        if name in self._members:
            self._members[name] = replace(self._members[name], state=MemberState.LEFT)

    def remove(self, name: NodeName) -> None:
        """Removes the entry of a member that is back, or was pruned."""
        self._members.pop(name, None)

    def get(self, name: NodeName) -> Member | None:
        """The last entry of a member that is gone."""
        return self._members.get(name)

    def joined(self, known: Iterable[Member], *, local: NodeName) -> list[Member]:
        """Returns this node and the running members from `known`, followed by the tombstones."""
        return [*(m for m in known if m.is_present or m.name == local), *self._members.values()]

    def expire(self, *, now_ns: int) -> None:
        """Removes the tombstones that are older than `life_ns`.

        Complexity: O(removed tombstones).
        """
        while self._members:
            oldest = next(iter(self._members.values()))
            if now_ns - oldest.changed_ns < self._life_ns:
                return
            del self._members[oldest.name]

"""Says which chains of tasks (`state.ancestry`) an absent member may have copies of."""

from typing import Final

from crdtmesh.runtime.registry.kernel import Kernel

MARGIN_MS: Final = 60_000
"""Longer than it takes to notice that a link is lost."""


class Absences:
    """When this node's links came up and went down. A member that was never linked has left at this node's start."""

    def __init__(self, kernel: Kernel) -> None:
        self._kernel = kernel
        self._started_ns = kernel.now_ns
        self._up_ns: dict[str, int] = {}
        self._down_ns: dict[str, int] = {}
        # The catch-up round for `has_caught_up`; 0 if none has begun since the latest link came up.
        self._round = 0

    def peer_up(self, peer: str) -> None:
        """Records that the link to a peer is up."""
        self._up_ns[peer] = self._kernel.now_ns
        self._round = 0

    def peer_down(self, peer: str) -> None:
        """Records that the link to a peer is down, and forgets the nodes that are no longer members."""
        members = self.other_members()
        self._up_ns.pop(peer, None)
        self._down_ns = {name: at_ns for name, at_ns in self._down_ns.items() if name in members}
        self._down_ns[peer] = self._kernel.now_ns

    def begin_catch_up(self) -> None:
        """Asks the linked members for their writes. Their responses also show that the links still work."""
        self._round = self._kernel.lease.begin_catch_up()

    def has_caught_up(self) -> bool:
        """Whether this node has what each linked member had after the latest new link and `begin_catch_up`."""
        if not self._round:
            self.begin_catch_up()
        return self._kernel.lease.has_caught_up_with(self._round, self.other_members().intersection(self._up_ns))

    def other_members(self) -> frozenset[str]:
        """Returns all members but this node, present or not."""
        return self._kernel.replica.succession.members() - {self._kernel.placement.node}

    def left_ms(self, *, return_ns: int = 0) -> int:
        """Returns the latest time at which a chain that an absent member has may have begun; 0 if none is absent.

        A member counts as absent until it has been linked for `return_ns`.
        """
        now_ns = self._kernel.now_ns
        departures_ns = [
            self._down_ns.get(member, self._started_ns)
            for member in self.other_members()
            if member not in self._up_ns or now_ns < self._up_ns[member] + return_ns
        ]
        if not departures_ns:
            return 0
        return self._kernel.agreed_ms - (now_ns - max(departures_ns)) // 1_000_000 + MARGIN_MS

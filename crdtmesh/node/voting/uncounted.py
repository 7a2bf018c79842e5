"""Voters that are listed, but do not count toward quorum yet because they or their disks are new."""

from collections.abc import Collection, Iterator

from crdtmesh.node.warnings.catalog import Condition
from crdtmesh.replication.replica import Replica
from crdtmesh.runtime.announcements import Announcements


class UncountedVoters:
    """Reports such voters in the readiness check and in `status`, so that nobody stops another voter too early."""

    def __init__(self, node: str, replica: Replica, announcements: Announcements) -> None:
        self._node = node
        self._replica = replica
        self._announcements = announcements

    def names(self) -> set[str]:
        """Returns those among this node and its linked peers."""
        names = set(self._announcements.joining_peers()).intersection(self._replica.lease.linked_peers())
        if self._replica.bootstrap.is_uncounted:
            names.add(self._node)
        return names.intersection(self._replica.voter_list().voters)

    def is_about_to_count(self) -> bool:
        """Returns whether this node is such a voter, and needs neither an absent voter nor an operator to count."""
        if not self._replica.bootstrap.is_uncounted:
            return False
        mesh = self._replica.voter_list()
        working = set(self._replica.lease.linked_peers()).difference(self._announcements.read_only)
        return not mesh.lost and {self._node, *working}.issuperset([*mesh.voters, *mesh.awaited])

    def warnings(self, missing: Collection[str]) -> Iterator[str]:
        """Yields the remedy if the voters that are present would be a majority, but wait for the `missing` voters."""
        mesh, names = self._replica.voter_list(), self.names()
        present = len(mesh.voters) - len(missing)
        if present - len(names) < mesh.majority <= present:
            for name in missing:
                yield Condition.CATCH_UP_BLOCKED.says(names=", ".join(map(repr, sorted(names))), name=name)

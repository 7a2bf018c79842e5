"""Tracks lost disks until their nodes have caught up again."""

from collections.abc import Callable, Collection, Mapping
from typing import Final

from crdtmesh.testing.cluster.world.scheduler import MILLISECOND_NS, Scheduler
from simulations.clients.history import History
from simulations.world.node import SimulatedNode

SAMPLE_NS: Final = 250 * MILLISECOND_NS


class LostDisks:
    """Records each disk loss in the history, with the other disks that were still lost at that time.

    A disk stops counting as lost when its node has caught up. If that node is down, the disk still counts as lost,
    because the data that it caught up on may not have been synced.

    Args:
        nodes: returns the nodes that are up.
        original: the names of the nodes with which the run began.
    """

    def __init__(
        self,
        history: History,
        scheduler: Scheduler,
        nodes: Callable[[], Mapping[str, SimulatedNode]],
        original: Collection[str],
    ) -> None:
        self._history = history
        self._scheduler = scheduler
        self._nodes = nodes
        self._original = frozenset(original)
        self._is_sampling = False
        self._behind: set[str] = set()

    def add(self, name: str) -> None:
        """Records that a disk is lost."""
        nodes, now_ns = self._nodes(), self._scheduler.now_ns
        self._behind = {each for each in self._behind if not _has_caught_up(nodes.get(each))}
        self._history.still_lost += [(each, now_ns) for each in sorted(self._behind - {name})]
        self._behind.add(name)
        self._history.wipes.append((name, now_ns))
        wiped = self._original.intersection(name for name, _ in self._history.wipes)
        if not self._is_sampling and 2 * len(wiped) > len(self._original):
            self._is_sampling = True
            self._scheduler.after(SAMPLE_NS, self._check_for_second_mesh)

    def second_mesh(self) -> list[str]:
        """Returns the nodes of a mesh that was formed on empty disks, if it stays apart from the original one."""
        nodes = self._nodes()
        kept = sorted(self._original.intersection(nodes) - {name for name, _ in self._history.wipes})
        if not kept or not any(node.apart_peers for node in nodes.values()):
            return []
        origin = nodes[kept[0]].replica.bootstrap.origin
        return sorted(name for name, node in nodes.items() if node.replica.bootstrap.origin != origin)

    def _check_for_second_mesh(self) -> None:
        """Records if nodes that have lost their disks form a second mesh, without a node that has the data."""
        wiped = {name for name, _ in self._history.wipes}
        for node in self._nodes().values():
            voters = node.replica.voter_list().voters if _has_caught_up(node) else ()
            if len(voters) > 1 and wiped.issuperset(voters) and self._original - wiped:
                self._history.has_second_mesh = True
                return
        self._scheduler.after(SAMPLE_NS, self._check_for_second_mesh)


def _has_caught_up(node: SimulatedNode | None) -> bool:
    return node is not None and node.is_ready and node.replica.is_reconciled

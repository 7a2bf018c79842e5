"""Tracks lost disks until their nodes have caught up again."""

from collections.abc import Mapping

from simulations.clients.history import History
from simulations.world.node import SimulatedNode


class LostDisks:
    """Records each disk loss in the history, with the other disks that were still lost at that time.

    A disk stops counting as lost when its node has caught up. If that node is down, the disk still counts as lost,
    because the data that it caught up on may not have been synced.
    """

    def __init__(self, history: History) -> None:
        self._history = history
        self._behind: set[str] = set()

    def add(self, name: str, nodes: Mapping[str, SimulatedNode], *, now_ns: int) -> None:
        """Notes that a disk is lost; `nodes` are those that are up."""
        self._behind = {each for each in self._behind if not _has_caught_up(nodes.get(each))}
        self._history.still_lost += [(each, now_ns) for each in sorted(self._behind - {name})]
        self._behind.add(name)
        self._history.wipes.append((name, now_ns))


def _has_caught_up(node: SimulatedNode | None) -> bool:
    return node is not None and node.is_ready and node.replica.is_reconciled

"""Records which nodes formed a connected majority, judged by the simulated network and not by their leases."""

from collections.abc import Collection
from typing import Final

from simulations.clients.history import History
from simulations.flows.endpoint import Nodes
from simulations.runs.plan import DiskShape, PathShape, RunPlan
from simulations.world.scheduler import SECOND_NS

_SAMPLE_GAP_NS_MAX: Final = SECOND_NS


class Connectivity:
    """Samples of the connected majority. Its owner calls `sample` at least once per second."""

    def __init__(self) -> None:
        self._samples: list[tuple[int, frozenset[str], int]] = []

    def sample(self, mesh: Nodes, history: History, now_ns: int) -> None:
        """Records a set of healthy nodes that all reach each other, and how many nodes a majority needs."""
        since_ns = now_ns - _SAMPLE_GAP_NS_MAX
        stalled = {
            name for name, begin_ns, end_ns in history.stalled_spans if begin_ns <= now_ns and since_ns <= end_ns
        }
        core = [
            name
            for name, node in mesh.nodes.items()
            if node.is_ready and node.replica.is_reconciled and not node.replica.is_read_only and name not in stalled
            if set(node.replica.voter_list().voters) == set(mesh.names)
        ]
        while core:
            missing, worst = max((_missing_links(mesh, name, core, since_ns), name) for name in core)
            if not missing:
                break
            core.remove(worst)
        self._samples.append((now_ns, frozenset(core), len(mesh.names) // 2 + 1))

    def majority_throughout(self, first_ns: int, last_ns: int) -> frozenset[str]:
        """Returns the nodes that stayed connected during an interval; empty if they were no majority."""
        samples = [(core, needed) for at_ns, core, needed in self._samples if first_ns <= at_ns <= last_ns]
        if not samples or self._samples[-1][0] < last_ns:
            return frozenset()
        nodes = frozenset.intersection(*[core for core, _ in samples])
        return nodes if all(len(nodes) >= needed for _, needed in samples) else frozenset()


def has_good_links(plan: RunPlan) -> bool:
    """Whether links and disks have no random losses or delays, so that connected nodes answer each other in time."""
    is_plain = (plan.segments, plan.payload_loss, plan.disk) == (PathShape(), None, DiskShape())
    return is_plain and not (plan.faults.slow_spells or plan.faults.stalls)


def _is_connected(mesh: Nodes, name: str, other: str, since_ns: int) -> bool:
    """Whether a node has a link to another, which has carried all data in time in both directions."""
    network = mesh.network
    paths = [(name, other), (other, name)]
    is_timely = all(network.is_open(*path) and network.was_timely_since(path, since_ns) for path in paths)
    return is_timely and mesh.nodes[name].engine.runtime.reaches(other)


def _missing_links(mesh: Nodes, name: str, others: Collection[str], since_ns: int) -> int:
    return sum(not _is_connected(mesh, name, other, since_ns) for other in {*others} - {name})

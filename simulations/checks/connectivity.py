"""Records which nodes formed a connected majority, judged by the simulated network and not by their leases."""

from collections import Counter
from collections.abc import Collection
from typing import Any, Final

from crdtmesh.replication.levels import NON_VOTERS_KEY
from crdtmesh.replication.replica import Replica
from crdtmesh.testing.cluster.world.scheduler import SECOND_NS
from crdtmesh.testing.cluster.world.shapes import DiskShape, PathShape
from simulations.clients.history import History
from simulations.flows.endpoint import Nodes
from simulations.runs.plan import RunPlan

_SAMPLE_GAP_NS_MAX: Final = SECOND_NS


class Connectivity:
    """Samples of the connected majority. Its owner calls `sample` at least once per second."""

    def __init__(self) -> None:
        self._samples: list[tuple[int, frozenset[str], frozenset[str]]] = []

    def sample(self, mesh: Nodes, history: History, now_ns: int) -> None:
        """Records a set of healthy nodes that all reach each other, and the voters that they know."""
        since_ns = now_ns - _SAMPLE_GAP_NS_MAX
        stalled = {
            name for name, begin_ns, end_ns in history.stalled_spans if begin_ns <= now_ns and since_ns <= end_ns
        }
        lists = {
            name: frozenset(node.replica.voter_list().voters)
            for name, node in mesh.nodes.items()
            if node.is_ready and node.replica.is_reconciled and not node.replica.is_read_only and name not in stalled
            if _knows_exactly(node.replica, mesh.names)
        }
        counts = Counter(lists.values())
        voters = max(counts, key=counts.__getitem__, default=frozenset[str]())
        core = [name for name, known in lists.items() if known == voters]
        while core:
            missing, worst = max((_missing_links(mesh, name, core, since_ns), name) for name in core)
            if not missing:
                break
            core.remove(worst)
        self._samples.append((now_ns, frozenset(core), voters))

    def majority_throughout(self, first_ns: int, last_ns: int) -> frozenset[str]:
        """Returns the nodes that stayed connected during an interval; empty if they had no majority of the voters."""
        samples = [(core, voters) for at_ns, core, voters in self._samples if first_ns <= at_ns <= last_ns]
        if not samples or self._samples[-1][0] < last_ns:
            return frozenset()
        nodes = frozenset.intersection(*[core for core, _ in samples])
        return nodes if all(2 * len(nodes & voters) > len(voters) for _, voters in samples) else frozenset()


def listed_nodes(replica: Replica) -> frozenset[str]:
    """Returns the voters and the non-voters that a replica knows."""
    view = replica.read(NON_VOTERS_KEY)
    non_voters: Any = () if view is None else view.value()
    return frozenset([*replica.voter_list().voters, *non_voters])


def has_good_links(plan: RunPlan) -> bool:
    """Whether links and disks have no random losses or delays, so that connected nodes answer each other in time."""
    is_plain = (plan.segments, plan.payload_loss, plan.disk) == (PathShape(), None, DiskShape())
    return is_plain and not (plan.faults.slow_spells or plan.faults.stalls)


def _knows_exactly(replica: Replica, names: Collection[str]) -> bool:
    """Whether a replica lists all of these nodes, and no voter besides them."""
    return set(replica.voter_list().voters) <= set(names) <= listed_nodes(replica)


def _is_connected(mesh: Nodes, name: str, other: str, since_ns: int) -> bool:
    """Whether a node has a link to another, which has carried all data in time in both directions."""
    network = mesh.network
    paths = [(name, other), (other, name)]
    is_timely = all(network.is_open(*path) and network.was_timely_since(path, since_ns) for path in paths)
    return is_timely and mesh.nodes[name].engine.runtime.reports.reaches(other)


def _missing_links(mesh: Nodes, name: str, others: Collection[str], since_ns: int) -> int:
    return sum(not _is_connected(mesh, name, other, since_ns) for other in {*others} - {name})

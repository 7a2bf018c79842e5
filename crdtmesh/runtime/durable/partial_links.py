"""Keeps durable work going when a node is alive, but is linked to too few voters to have a majority.

    A laptop behind a firewall reaches only n0. Gossip keeps it alive through n0, so no node takes over its work.

Such a *minority node* is handled on both sides:

- The majority stops placing actors there if another node hosts them, and takes over its queues and jobs.
- The minority node leaves its calls and messages to the majority, which receives them through the remaining link.
  If it ran them itself, their queue's owner would have to wait for it, or would run them a second time.

Both wait for the `FeatureGate`, because a minority node of version 0.2.0 keeps running its own tasks.
"""

from functools import partial
from typing import Final, NamedTuple

from crdtmesh.replication.quorum.lease import GRACE_NS
from crdtmesh.runtime.durable.failure_detector import FailureDetector
from crdtmesh.runtime.durable.witnesses import ASK_NS, VALID_NS, Witnesses
from crdtmesh.runtime.messages import CALLS
from crdtmesh.runtime.messaging.workflow_runner import WorkflowRunner
from crdtmesh.runtime.registry.instances import Instances
from crdtmesh.runtime.registry.kernel import Kernel
from crdtmesh.runtime.registry.phases import TimedTask
from crdtmesh.runtime.routing.peers import PeerCalls

REQUEST: Final = "majority\x1f"
"""The request "which nodes work with your majority?". The response repeats it, followed by their names."""


class _Report(NamedTuple):
    """The nodes that a peer counts as part of its majority; empty if it has none."""

    nodes: frozenset[str]
    until_ns: int


class PartialLinks:
    """Finds the minority nodes, or the majority that this node reaches only through a peer.

    Attributes:
        detector: finds the nodes that a majority has just lost, before they count as minority nodes or as dead.
        has_changed: `tick` has changed which nodes offer which actors. The runtime resets it.
    """

    def __init__(
        self, kernel: Kernel, instances: Instances, workflows: WorkflowRunner, routes: PeerCalls, witnesses: Witnesses
    ) -> None:
        self._kernel = kernel
        self._hosts = instances.hosts
        self._offers = instances.remote_offers
        self._workflows = workflows
        self._routes = routes
        self.witnesses = witnesses
        self.detector = FailureDetector(kernel, instances, workflows, routes)
        self.has_changed = False
        self._lacking_since_ns: dict[str, int] = {}
        self._reports: dict[str, _Report] = {}
        self._asked_ns: dict[str, int] = {}

    # --- with a majority

    def check_soon(self) -> None:
        """Handles a sign that a live node may lack a link."""
        if self._offers.live or self._routes.reachable:
            self._kernel.timers.arm_by(TimedTask.LINKS, self._kernel.now_ns + ASK_NS)

    def tick(self, *, now_ns: int) -> None:
        """Updates the minority nodes: those that have lacked links to a majority for `GRACE_NS`."""
        nodes = self._offers.live.union(self._routes.reachable)
        lacking = [node for node in sorted(nodes) if self.witnesses.lacks_majority(node)]
        if lacking and not (self._kernel.gate.is_open and self._kernel.lease.is_current):
            lacking = []
        self._lacking_since_ns = {node: self._lacking_since_ns.get(node, now_ns) for node in lacking}
        minority = frozenset(node for node in lacking if self._lacking_since_ns[node] + GRACE_NS <= now_ns)
        hosted = frozenset(offer.address for offer in self._hosts.offers())
        self.has_changed |= self._offers.set_minority(minority, hosted)

    def next_ns(self) -> int | None:
        """Returns when to call `tick` next; None while all live nodes seem to be linked."""
        is_partial = self._lacking_since_ns or self._offers.live.difference(self._routes.reachable)
        return self._kernel.now_ns + ASK_NS if is_partial else None

    def report(self) -> bytes:
        """Returns the response to `REQUEST`. It is empty while this node cannot tell whether it has a majority."""
        lease = self._kernel.lease
        if not lease.is_current:
            return REQUEST.encode() if lease.lacks_majority else b""
        nodes = self._offers.live.difference(self._lacking_since_ns) | {self._kernel.placement.node}
        return (REQUEST + "\x1f".join(sorted(nodes))).encode()

    # --- without a majority

    def majority_nodes(self) -> frozenset[str] | None:
        """Returns the nodes of a majority that this node reaches through a peer; None while it awaits a response.

        Also asks each linked peer again, at most once per `ASK_NS`.
        """
        now_ns = self._kernel.now_ns
        peers = sorted(self._routes.reachable) if self._kernel.gate.is_open else []
        self._asked_ns = {peer: at_ns for peer, at_ns in self._asked_ns.items() if now_ns < at_ns + ASK_NS}
        self._reports = {peer: each for peer, each in self._reports.items() if peer in peers and now_ns < each.until_ns}
        for peer in peers:
            if peer not in self._asked_ns:
                self._asked_ns[peer] = now_ns
                read, timeout_ms = partial(self._reported, peer, now_ns), VALID_NS // 1_000_000
                self._workflows.query(peer, CALLS, read, payload=REQUEST.encode(), timeout_ms=timeout_ms, now_ns=now_ns)
        nodes = frozenset(node for report in self._reports.values() for node in report.nodes)
        return nodes if nodes or len(self._reports) == len(peers) else None

    def _reported(self, peer: str, asked_ns: int, payload: bytes) -> None:
        now_ns = self._kernel.now_ns
        if not payload and now_ns < asked_ns + VALID_NS:  # the peer will know soon, or is shutting down
            return
        text = payload.decode(errors="replace")
        names = text.removeprefix(REQUEST).split("\x1f") if text.startswith(REQUEST) else []
        is_news = peer not in self._reports
        self._reports[peer] = _Report(frozenset(names) - {""}, now_ns + VALID_NS)
        if is_news:
            self.witnesses.notify()

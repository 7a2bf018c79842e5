"""Confirms that a majority of the voters has no link to a node, before this node takes over that node's work.

A node's own view is not enough. After a network partition, a node may consider a healthy owner dead for many seconds.
In a partial partition it may do so until the partition heals. The node therefore asks the linked voters whether they
have a link to the owner. If a majority has no link, the owner cannot renew its lease, because any two majorities share
a voter.
"""

from collections.abc import Callable
from typing import Final

from crdtmesh.runtime.messages import CALLS
from crdtmesh.runtime.messaging.workflow_runner import WorkflowRunner
from crdtmesh.runtime.registry.kernel import Kernel
from crdtmesh.runtime.routing.peers import PeerCalls

REQUEST: Final = "reaches\x1f"
"""The payload prefix of the request "do you have a link to this node?". The node's name follows."""

LINKED: Final = b"linked"
UNLINKED: Final = b"unlinked"

ASK_NS: Final = 1_000_000_000
VALID_NS: Final = 3_000_000_000
"""The voters are asked about a missing node at most once per `ASK_NS`.

A voter's response is valid for `VALID_NS`, counted from the time of the request.
"""


class Witnesses:
    """Asks the voters whether they have a link to a node that seems dead, before this node takes over its work.

    Attributes:
        listeners: called when a voter has reported that it has no link to a node.
    """

    def __init__(self, kernel: Kernel, workflows: WorkflowRunner, routes: PeerCalls) -> None:
        self._kernel = kernel
        self._workflows = workflows
        self._routes = routes
        self._asked_ns: dict[str, int] = {}
        # By missing node and voter: until when the voter's report that it has no link to that node is valid.
        self._reports: dict[str, dict[str, int]] = {}
        self.listeners: list[Callable[[], None]] = []

    def is_missing(self, node: str) -> bool:
        """Whether a majority of the voters has no link to a node, according to their recent reports.

        Returns False if this node has a link to it. Otherwise also asks the voters again, at most once per `ASK_NS`.
        """
        kernel, lease = self._kernel, self._kernel.replica.lease
        if node in self._routes.reachable:
            return False
        if node not in self._asked_ns or self._asked_ns[node] + ASK_NS <= kernel.now_ns:
            self._asked_ns[node] = kernel.now_ns
            for voter in sorted(lease.voters.intersection(self._routes.reachable)):
                self._ask(voter, node)
        reports = self._reports.get(node, {})
        count = sum([reports.get(voter, 0) > kernel.now_ns for voter in lease.voters])
        return count + (kernel.placement.node in lease.voters or not lease.voters) >= lease.majority

    def _ask(self, voter: str, node: str) -> None:
        until_ns = self._kernel.now_ns + VALID_NS

        def reported(payload: bytes) -> None:
            reports = self._reports.setdefault(node, {})
            if payload == LINKED:
                reports.pop(voter, None)
            elif payload == UNLINKED:
                is_news = reports.get(voter, 0) <= self._kernel.now_ns
                reports[voter] = until_ns
                for listener in self.listeners if is_news else ():
                    listener()

        request = (REQUEST + node).encode()
        self._workflows.query(
            voter, CALLS, reported, payload=request, timeout_ms=VALID_NS // 1_000_000, now_ns=self._kernel.now_ns
        )

"""A mesh of hand-driven nodes with a voter list, links that can be partitioned, and one host per node."""

from itertools import combinations

from crdtmesh.common.call_metadata import JOB_METADATA, JOB_NEW_METADATA
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.replication.update import Update
from crdtmesh.runtime.durable.jobs.records import call_key_of, key_of
from crdtmesh.runtime.events import OffersChanged
from crdtmesh.runtime.messages import CallExtra
from crdtmesh.runtime.state.durable_calls import CallDetails, CallKind, stored_call
from crdtmesh.runtime.workflow import NO_DELAY
from tests.unit.crdtmesh.runtime.mesh import ECHO, TYPE_URL, Node, definition

STEP_MS = 250


class Cluster:
    """Nodes `a`, `b`, ... that all vote by default. `turns` has the turns that each node's hosts have received."""

    def __init__(self, names="abc", *, voters="", **changes):
        self.nodes = {name: Node(name, is_new=True) for name in names}
        self.definition = definition(ECHO, **changes)
        self.links = set()
        self.hosts = {name: [] for name in names}
        self.turns = {name: [] for name in names}
        self.nodes[names[0]].enlist(*(voters or names))
        for name in names:
            self.add_host(name)
        self.heal()
        self.run(1_000)

    def __getitem__(self, name):
        return self.nodes[name]

    def add_host(self, name):
        host = self[name].connect(self.definition)
        self.hosts[name].append(host)
        return host

    def lose_hosts(self, name):
        for host in self.hosts[name]:
            self[name].lose(host)
        self.hosts[name] = []

    def isolate(self, name):
        for pair in [pair for pair in sorted(self.links) if name in pair]:
            self.links.remove(pair)
            for node, other in (pair, pair[::-1]):
                self[node].replica.peer_down(other, now_ns=self[node].now_ns)
                self.runtime(node).peer_down(other)
        self.announce()
        self.deliver()

    def link(self, name, other):
        if not self.is_linked(name, other):
            self.links.add((name, other))
            for node, peer in ((name, other), (other, name)):
                self[node].replica.peer_up(peer, now_ns=self[node].now_ns)
                self.runtime(node).peer_up(peer)
            self.announce()

    def heal(self):
        for pair in combinations(self.nodes, 2):
            self.link(*pair)
        self.deliver()

    def is_linked(self, name, other):
        return (name, other) in self.links or (other, name) in self.links

    def runtime(self, name):
        return self[name].runtime.at(self[name].now_ns, self[name].wall_ms)

    def announce(self):
        for name in self.nodes:
            peers = [node for node in self.nodes.values() if self.is_linked(name, node.name)]
            offers = {node.name: node.runtime.reports.offers() for node in peers if not node.replica.is_read_only}
            read_only = [node.name for node in peers if node.replica.is_read_only]
            self.runtime(name).remote_offers_changed(offers, {}, read_only)

    def deliver(self):
        """Carries messages until none is left."""
        while True:
            for node in self.nodes.values():
                node.flush()
            if any(isinstance(event, OffersChanged) for node in self.nodes.values() for event in node.events):
                for node in self.nodes.values():
                    node.events.clear()
                self.announce()
                continue
            if not any(node.pushes or node.calls_to_peers for node in self.nodes.values()):
                break
            for node in self.nodes.values():
                pushes, node.pushes = node.pushes, []
                for push in pushes:
                    if self.is_linked(node.name, push.peer):
                        peer = self[push.peer]
                        peer.replica.receive(push.payload, node.name, now_ns=peer.now_ns, wall_ms=peer.wall_ms)
                messages, node.calls_to_peers = node.calls_to_peers, []
                for message in messages:
                    if self.is_linked(node.name, message.peer):
                        peer = self[message.peer]
                        peer.runtime.at(peer.now_ns, peer.wall_ms).peer_message(node.name, message.payload)
        for name, hosts in self.hosts.items():
            self.turns[name] += [(host, turn.number) for host in hosts for turn in host.take()]

    def run(self, ms):
        for _ in range(max(1, ms // STEP_MS)):
            for node in self.nodes.values():
                node.advance(STEP_MS)
            self.deliver()

    def submit(self, name, job="j1", *, is_new=True, delay_ms=0, **options):
        """Submits a job at a node; nothing is delivered to the other nodes yet."""
        node = self[name]
        metadata = {JOB_METADATA: job, **{f"crdtmesh.job-{key}": text for key, text in options.items()}}
        if is_new:
            metadata[JOB_NEW_METADATA] = job
        now_ms = node.replica.lease.clock.median_ms(node.now_ns, node.wall_ms)  # as the edge reads it
        extra = CallExtra(metadata, None, scheduled_ms=now_ms + delay_ms if delay_ms else NO_DELAY)
        node.reply(node.call(ECHO, "echo", job.encode(), extra=extra))

    def finish(self, name, result=b"done", index=-1):
        """Answers a turn at a node; nothing is delivered to the other nodes yet."""
        host, number = self.turns[name][index]
        host.answer([(number, TYPE_URL, result, ())], [])

    def cancel(self, name, job="j1"):
        self.runtime(name).jobs.cancel(job)
        self[name].flush()

    def job(self, name, job="j1"):
        return self[name].runtime.jobs.find(job)

    def outcome(self, name, job="j1"):
        """Returns what a node would report: the result, "cancelled", "failed", or None while the job is open."""
        found = self.job(name, job)
        if found.failure is not None:
            return "cancelled" if "cancelled" in found.failure.message else "failed"
        return found.answer and found.answer[1]

    def outcomes(self, job="j1"):
        return {self.outcome(name, job) for name in self.nodes}

    def started(self):
        """Returns how many attempts each node has started."""
        return [len(turns) for turns in self.turns.values()]

    def is_stopped(self, name, index=-1):
        host, number = self.turns[name][index]
        return number in host.cancelled


def store_legacy_job(node, job="j1", owner=None):
    """Stores a job as version 0.1.0 did. By default, this node owns it."""
    record = [Operation("put", ("job", [*ECHO, "echo", 0])), Operation("put", ("keeper", owner or node.name))]
    call = stored_call(ECHO, "echo", TYPE_URL, b"", {JOB_METADATA: job}, None, CallDetails(CallKind.JOB))
    companions = [(call_key_of(job, 0), [Operation("set", (call,))])]
    node.replica.apply(Update(key_of(job), record, companions=companions), wall_ms=node.wall_ms)
    node.flush()

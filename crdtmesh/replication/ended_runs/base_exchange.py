"""Adds the dots of ended runs to the shared bases (`state.shards.base_tree`), and replicates the steps.

    A                                        B
    BASES  replica id, checksums       ──►            on a new link, after a change, and while the checksums differ
                                       ◄──   WANT_STEPS  landmarks
    STEPS  the next steps that B lacks ──►            B repeats its request while there are more

Of the linked nodes, the one with the smallest name adds steps. A run counts as ended if no linked node has its id.
Neither choice has to be right: concurrent steps make a branch, and a run's later events are differences from the base.
"""

from collections.abc import Iterable
from typing import Final

from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.crdts.core.dots import DOT_BITS, N_MAX, ReplicaTable
from crdtmesh.replication.ended_runs import messages
from crdtmesh.replication.fields import body_of
from crdtmesh.replication.kernel import Kernel
from crdtmesh.replication.levels import MESH_SYSTEM
from crdtmesh.replication.log.checkpoint import step_record
from crdtmesh.replication.messages import Kind
from crdtmesh.replication.options import SECOND_NS
from crdtmesh.replication.quorum.voter_lists import VoterLists
from crdtmesh.replication.state.entries.keyspace import checked_system
from crdtmesh.replication.state.shards.base_tree import ROOT, decode_step, encode_step, step_name
from crdtmesh.replication.state.shards.shard import Shard
from crdtmesh.replication.state.shards.systems import System
from crdtmesh.replication.task_kinds import Timer

# Time between checks for ended runs.
CHECK_NS: Final = 5 * SECOND_NS

# Pause between steps while many runs are waiting, as after an upgrade.
_PAUSE_NS: Final = 10_000_000

# Limit on the runs of one shard in a step, and on the bytes of the steps in one message. Each takes about 20 ms.
_STEP_RUNS_MAX: Final = 64
_MESSAGE_BYTES: Final = 8 * 1024

# While a voter is unreachable, a step waits for this many runs. That voter could not resolve the session tokens that
# name the step, and might add a branch of its own.
_PARTITIONED_RUNS_MIN: Final = 16


class BaseExchange:
    """Keeps the bases of all systems current, and equal to those of the peers."""

    def __init__(self, kernel: Kernel, voters: VoterLists) -> None:
        self._kernel: Final = kernel
        self._systems: Final = kernel.systems
        self._voters: Final = voters
        self._reports: Final[dict[str, messages.Bases]] = {}
        # By system: when steps were last requested, unless the response is complete.
        self._requested_ns: Final[dict[str, int]] = {}

    def begin(self) -> bool:
        """Starts the checks. A node without links first adds all steps that are due. Returns whether it added any.

        After an upgrade that may take seconds. It happens during the start, because otherwise the first messages to
        peers would list all ended runs, and stall both sides for longer.
        """
        self.schedule(0)
        if self._kernel.outbox.peers or self._kernel.read_only_reason is not None:
            return False
        has_added = False
        for system in self._systems.all():
            while (step := self._next_step(system)) is not None and self._add(system, [step]):
                has_added = True
        return has_added

    def peer_up(self, peer: str) -> None:
        """Exchanges checksums with a newly linked peer."""
        self._report([peer], wants_reply=True)
        self.schedule(CHECK_NS)

    def peer_down(self, peer: str) -> None:
        """Forgets what a peer has reported."""
        self._reports.pop(peer, None)

    def schedule(self, delay_ns: int) -> None:
        """Makes `check` run after this time at the latest."""
        self._kernel.timers.arm_by((Timer.BASES, None), self._kernel.now_ns + delay_ns)

    def check(self) -> None:
        """Repeats lost reports, and adds a step to one system if this node is responsible for that."""
        kernel = self._kernel
        if kernel.read_only_reason is not None:
            return
        peers = kernel.outbox.peers
        if peers:
            self.schedule(CHECK_NS)
        for system in self._systems.all():
            system.rebase()
        differing = self._compare()
        self._report(differing, wants_reply=True)
        # A peer that has never reported may be read-only, and must not hold the others back.
        if any(peer < kernel.node or peer in differing for peer in self._reports):
            return
        for system in self._systems.all():
            step = self._next_step(system)
            if step is not None:
                self._add(system, [step])
                self._report(peers, wants_reply=False)
                self.schedule(_PAUSE_NS)
                return

    def request(self, peer: str, system: str) -> None:
        """Requests the steps of a system that are missing here, unless a request is in flight."""
        requested_ns = self._requested_ns.get(system)
        if requested_ns is None or self._kernel.now_ns - requested_ns >= self._kernel.options.repair_interval_ns:
            self._request(peer, self._systems.make(system), ROOT)

    def on_bases(self, peer: str, report: messages.Bases) -> None:
        """Handles a peer's checksums: requests the steps of each system that differs."""
        for system, _ in report.checksums:
            checked_system(system)
        own = dict(self._checksums())
        for system, checksum in report.checksums:
            if own.get(system) != checksum:
                self.request(peer, system)
        earlier = self._reports.get(peer)
        self._reports[peer] = report
        if report.wants_reply:
            self._report([peer], wants_reply=False)
        if not self._compare() and earlier is not None and earlier.checksums != report.checksums:
            self.schedule(_PAUSE_NS)  # the next step may have waited for this peer

    def on_want_steps(self, peer: str, want: messages.WantSteps) -> None:
        """Sends a peer the next steps that it lacks."""
        system = self._systems.get(want.system)
        missing = [] if system is None else system.bases.missing(want.landmarks, want.after, messages.STEPS_MAX + 1)
        steps: list[bytes] = []
        size_bytes = 0
        for step in missing[: messages.STEPS_MAX]:
            if size_bytes < _MESSAGE_BYTES:
                steps.append(step.data)
                size_bytes += len(step.data)
        response = messages.Steps(want.system, tuple(steps), len(steps) < len(missing))
        self._kernel.send_body(peer, Kind.STEPS, body_of(ReplicaTable(), messages.STEPS.write, response))

    def on_steps(self, peer: str, response: messages.Steps) -> None:
        """Stores a peer's steps. Raises `CodecError` and changes nothing if one of them is malformed."""
        system = self._systems.get(response.system)
        if system is None:
            return
        new = [data for data in response.steps if step_name(data) not in system.bases]
        for data in new:
            decode_step(data, ReplicaTable(), self._systems.shards)
        has_grown = self._add(system, new)
        if response.has_more and response.steps:
            self._request(peer, system, step_name(response.steps[-1]))
            return
        self._requested_ns.pop(system.name, None)
        if has_grown:
            self._report(list(self._reports), wants_reply=False)

    def _request(self, peer: str, system: System, after: bytes) -> None:
        self._requested_ns[system.name] = self._kernel.now_ns
        want = messages.WantSteps(system.name, tuple(system.bases.landmarks()[: messages.LANDMARKS_MAX]), after)
        self._kernel.send_body(peer, Kind.WANT_STEPS, body_of(ReplicaTable(), messages.WANT_STEPS.write, want))

    def _add(self, system: System, steps: Iterable[bytes]) -> bool:
        """Adds steps to a system and to the next commit. Returns whether any of them was new."""
        added = system.bases.add(steps)
        for step in added:
            self._kernel.keep(step_record(system.name, self._systems.shards, step))
        system.rebase()
        self._compare()
        return bool(added)

    def _checksums(self) -> tuple[tuple[str, int], ...]:
        return tuple([(each.name, each.bases.checksum) for each in self._systems.all() if each.bases.checksum])

    def _report(self, peers: Iterable[str], *, wants_reply: bool) -> None:
        for peer in peers:
            report = messages.Bases(self._systems.clock.replica_id, self._checksums(), wants_reply)
            self._kernel.send_body(peer, Kind.BASES, body_of(ReplicaTable(), messages.BASES.write, report))

    def _compare(self) -> list[str]:
        """Returns the peers that have not reported this node's checksums.

        Once all reports agree, session tokens may name the tips. Before that, a token would be useless if this node
        failed.
        """
        own = self._checksums()
        equal = {peer for peer, report in self._reports.items() if report.checksums == own}
        if len(equal) == len(self._reports):
            for system in self._systems.all():
                system.bases.shared = system.bases.tip
        return [peer for peer in self._kernel.outbox.peers if peer not in equal]

    def _next_step(self, system: System) -> bytes | None:
        """Returns a step with the dots of ended runs that the bases lack, or None if too few runs are waiting."""
        kernel = self._kernel
        needed = kernel.options.base_runs_min if system.bases.tip == ROOT else 1
        if not self._voters.of(MESH_SYSTEM) <= {kernel.node, *kernel.outbox.peers}:
            needed = max(needed, _PARTITIONED_RUNS_MIN)
        runs = [self._systems.clock.replica_id, *[report.run for report in self._reports.values()]]
        live = {system.table.find(run) or 0 for run in runs}
        dots = {shard.number: found for shard in system if (found := _ended_dots(system, shard, live))}
        # Only runs that are new to a base count. Otherwise a live node without a link would cause a step at each check.
        new = {first >> DOT_BITS for each in dots.values() for first, _ in each.intervals() if first & N_MAX == 1}
        is_full = any(len(each.bounds) >= 2 * _STEP_RUNS_MAX for each in dots.values())
        return encode_step(system.bases.tip, system.table, dots) if is_full or len(new) >= needed else None


def _ended_dots(system: System, shard: Shard, live: set[int]) -> CausalContext:
    """Returns applied dots of ended runs that extend a shard's base without leaving a gap."""
    base = system.bases.base(shard.number)
    found = CausalContext(shard.table)
    if base is not None and base.count and shard.applied.base is not base:
        return found  # this node is still receiving the shard
    bounds = shard.applied.bounds
    for at in range(0, len(bounds), 2):
        first = bounds[at]
        is_adjacent = first & N_MAX == 1 or (base is not None and base.has(first - 1))
        if is_adjacent and first >> DOT_BITS not in live:
            found.add_run(first, bounds[at + 1] - 1)
            if len(found.bounds) >= 2 * _STEP_RUNS_MAX:
                break
    return found

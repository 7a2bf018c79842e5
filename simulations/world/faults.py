"""Fault injector: spreads the faults of a plan over the faulty phase, and heals them at its end.

Random packet and disk faults are in `network` and `storage`. This module injects node faults, clock faults and
partitions. Faults are counted by kind, except those that found nothing to act on.
"""

import random
from collections import Counter
from collections.abc import Callable, Sequence
from functools import partial
from typing import Final, Protocol

from crdtmesh.testing.cluster.world.network import Network, Path
from crdtmesh.testing.cluster.world.scheduler import MILLISECOND_NS, SECOND_NS, Scheduler
from simulations.runs.plan import FaultPlan
from simulations.world.partitions import PARTITIONS, around, between, halves
from simulations.world.trace import Trace

# Share of the crashes that wait for a write, because most crash bugs show within milliseconds of a write.
CRASHES_AT_WRITE: Final = 0.5
# The longest delay between a write and its crash. The crash comes either within a normal sync, or late enough for peers
# to read data that a slow sync has not stored.
CRASH_AFTER_WRITE_NS_MAX: Final = (10 * MILLISECOND_NS, SECOND_NS)
CRASHES_OF_EACH: Final = 0.05
# Share of the crashes without disk loss after which the disk is damaged.
DISK_DAMAGES: Final = 0.1
DAMAGES: Final = ("bit_flip", "backup_restored", "directory_copied")
NAMES_MOVED: Final = 0.1
CLOCK_JUMP_MS_MAX: Final = 3_600_000
DRIFT_PPM_MAX: Final = 50_000
STALL_NS_MAX: Final = 3 * SECOND_NS
SLOW_LAG_NS_MAX: Final = 20 * MILLISECOND_NS
# The most commits that a turn with several effects needs.
COMMITS_OF_A_TURN: Final = 4
# The longest time between an early send and the crash: enough for the voters to store the write on most networks.
CRASH_AFTER_SEND_NS_MAX: Final = 300 * MILLISECOND_NS
# Share of the lost early sends that a failed sync causes, instead of a crash.
FAILED_SYNCS: Final = 0.25
FLAPS_MAX: Final = 10
LEAVES: Final = 0.7
ADDED: Final = 0.5
STAY_NS_MAX: Final = 20 * SECOND_NS
# The longest time that a machine is powered off. Some outages outlast the idle timeout of links, and some do not.
OFF_NS_MAX: Final = 40 * SECOND_NS
# The longest time that a firewall rejects connections: about a lease, or until gossip has given its verdict.
FIREWALL_NS_MAX: Final = (3 * SECOND_NS, 12 * SECOND_NS)
# The longest time that a stopping node waits for its calls, which is the default drain timeout.
DRAIN_NS_MAX: Final = 5 * SECOND_NS
# The shortest isolation that causes a takeover. Peers declare a node dead after about 7 s.
TAKEOVER_NS_MIN: Final = 9 * SECOND_NS
TAKEOVER_NS_MAX: Final = 14 * SECOND_NS
# The longest time that a returning node's backlog takes, of which its links need a few seconds to come up.
BACKLOG_NS_MAX: Final = 10 * SECOND_NS


class FaultTarget(Protocol):
    """The mesh as the injector sees it. Methods return whether the fault could be applied."""

    @property
    def names(self) -> Sequence[str]:
        """Names of all nodes, up or down."""
        ...

    def crash(self, name: str, *, wipe: bool) -> bool:
        """Kills a node's process. With `wipe`, its disk is lost too."""
        ...

    def drain(self, name: str, duration_ns: int, ended: Callable[[], object]) -> bool:
        """Stops a node in an orderly way, and calls `ended` when its process is due to end."""
        ...

    def switch_off(self, name: str) -> bool:
        """Powers off a node's machine. Until it restarts, it neither closes nor refuses connections."""
        ...

    def restart(self, name: str) -> bool:
        """Starts a node that is down, with whatever its disk holds."""
        ...

    def damage(self, name: str, kind: str) -> bool:
        """Damages the disk of a node that is down; see `DAMAGES`."""
        ...

    def move(self, name: str) -> bool:
        """Gives a node that is down another address."""
        ...

    def crash_host(self, name: str) -> bool:
        """Ends the actor host of a node."""
        ...

    def pause(self, name: str, duration_ns: int) -> bool:
        """Stops a process for a while, as SIGSTOP does."""
        ...

    def hold_commits(self, name: str) -> bool:
        """Lets no further commit of a node's process finish."""
        ...

    def slow_down(self, name: str, lag_ns: int, duration_ns: int) -> bool:
        """Temporarily delays every iteration of a node's event loop."""
        ...

    def hold_back_data(self, name: str, duration_ns: int) -> None:
        """Keeps a node's data from its peers for a while. Its other messages arrive."""
        ...

    def fill_disk(self, name: str, duration_ns: int) -> bool:
        """Makes every disk write of a node fail for a while."""
        ...

    def jump_clock(self, name: str, delta_ms: int) -> bool:
        """Moves a machine's wall clock."""
        ...

    def drift_clock(self, name: str, ppm: int) -> bool:
        """Makes a machine's clocks run fast, or slow if `ppm` is negative."""
        ...

    def freeze_clock(self, name: str) -> bool:
        """Freezes a machine's wall clock."""
        ...

    def reset_link(self, rng: random.Random) -> bool:
        """Breaks one link."""
        ...

    def join(self) -> str | None:
        """Starts a new node. Returns its name, or None if the node limit is reached."""
        ...

    def leave(self, rng: random.Random) -> str | None:
        """Permanently removes a node that joined, gracefully or by a crash. Returns its name, or None."""
        ...

    def change_list(self, rng: random.Random) -> tuple[str, str] | None:
        """Changes the mesh by one voter. Returns the kind of change and the node's name, or None."""
        ...


class FaultInjector:
    """Carries out a plan's faults.

    Attributes:
        armed: the nodes that will crash after their next write, each with whether it also loses its disk.
    """

    def __init__(
        self,
        plan: FaultPlan,
        *,
        rng: random.Random,
        scheduler: Scheduler,
        network: Network,
        target: FaultTarget,
        counts: Counter[str],
        trace: Trace,
    ) -> None:
        self.armed: dict[str, bool] = {}
        self._plan = plan
        self._rng = rng
        self._scheduler = scheduler
        self._network = network
        self._target = target
        self._counts = counts
        self._trace = trace
        self._is_healed = False
        self._disks_lost = 0
        # For each node that is to be killed, the number of commit groups that it submits first.
        self._last_commits: dict[str, int] = {}
        # The number of further early sends whose sync is to be lost, at whichever node.
        self._sends_to_lose = 0
        self._cuts: list[list[Path]] = []

    def schedule(self, *, until_ns: int) -> None:
        """Schedules every fault at a random time before `until_ns`."""
        plan = self._plan
        for count, action in (
            (plan.partitions, self._partition),
            (plan.flappings, self._flap),
            (plan.swizzles, self._swizzle),
            (plan.crashes, self._crash),
            (plan.host_crashes, self._crash_host),
            (plan.kills, self._kill),
            (plan.pauses, self._pause),
            (plan.stalls, self._stall),
            (plan.slow_spells, self._slow_down),
            (plan.full_disks, self._fill_disk),
            (plan.clock_jumps, self._jump_clock),
            (plan.clock_drifts, self._drift_clock),
            (plan.clock_freezes, self._freeze_clock),
            (plan.link_resets, self._reset_link),
            (plan.joins, self._join),
            (plan.vanishings, self._vanish),
            (plan.firewalls, self._firewall),
            (plan.orderly_stops, self._stop_in_a_partial_partition),
            (plan.lost_sends, self._lose_a_send),
            (plan.slow_catch_ups, self._return_with_a_backlog),
        ):
            for _ in range(count):
                self._scheduler.at(self._rng.randrange(until_ns), partial(self._unless_healed, action))
        for number in range(plan.takeovers):
            at_ns = number * until_ns // plan.takeovers + self._rng.randrange(until_ns // plan.takeovers // 4)
            self._scheduler.at(at_ns, partial(self._unless_healed, self._take_over))

        for number in range(plan.additions):
            at_ns = (2 * number + 1) * until_ns // (2 * plan.additions)
            self._scheduler.at(at_ns, partial(self._unless_healed, self._add))

    def written(self, name: str) -> None:
        """Called when a node submits a commit group to its disk."""
        if name in self._last_commits:
            self._last_commits[name] -= 1
            if not self._last_commits[name]:
                del self._last_commits[name]
                self._scheduler.after(0, partial(self._crash_now, name, wipe=False))
        wipe = self.armed.pop(name, None)
        if wipe is not None:
            delay_ns = self._rng.randint(0, self._rng.choice(CRASH_AFTER_WRITE_NS_MAX))
            self._scheduler.after(delay_ns, partial(self._crash_now, name, wipe=wipe))

    def sent_early(self, name: str) -> None:
        """Called when a node submits a commit group after it has asked a voter to accept a write."""
        if self._is_healed or not self._sends_to_lose:
            return
        self._sends_to_lose -= 1
        if self._rng.random() < FAILED_SYNCS:
            self._if_done("disk_fails_after_send", name, self._target.fill_disk(name, SECOND_NS))
        elif self._target.hold_commits(name):
            self._happened("crash_before_sync", name)
            self._scheduler.after(self._rng.randint(0, CRASH_AFTER_SEND_NS_MAX), partial(self._end_and_restart, name))

    def heal(self, names: Sequence[str]) -> None:
        """Heals all partitions and starts the named nodes if they are down. Pauses end by themselves."""
        self._is_healed = True
        self.armed.clear()
        self._last_commits.clear()
        for paths in self._cuts:
            self._network.heal(paths)
        self._cuts.clear()
        for name in names:
            self._restart(name)

    # --- partitions

    def _partition(self) -> None:
        kind = self._rng.choice(sorted(PARTITIONS))
        names = self._shuffled()
        paths = PARTITIONS[kind](names)
        if paths:
            self._happened(f"partition_{kind}", ",".join(names))
            self._cut_for(paths, self._rng.randint(SECOND_NS, max(SECOND_NS, self._plan.partition_ns_max)))

    def _flap(self) -> None:
        """Repeatedly starts and heals one partition."""
        paths = halves(self._shuffled())
        self._happened("partition_flapping", "")
        at_ns = 0
        for _ in range(self._rng.randint(2, FLAPS_MAX)):
            length_ns = self._rng.randint(100 * MILLISECOND_NS, 2 * SECOND_NS)
            self._scheduler.after(at_ns, partial(self._unless_healed, partial(self._cut_for, paths, length_ns)))
            at_ns += length_ns + self._rng.randint(100 * MILLISECOND_NS, 2 * SECOND_NS)

    def _swizzle(self) -> None:
        """Isolates some nodes one after another, and reconnects them in a random order."""
        names = self._shuffled()
        chosen = names[: self._rng.randint(1, len(names))]
        step_ns = self._rng.randint(100 * MILLISECOND_NS, 2 * SECOND_NS)
        self._happened("partition_swizzle", ",".join(chosen))
        ends = list(range(len(chosen), 2 * len(chosen)))
        self._rng.shuffle(ends)
        for start, (name, end) in enumerate(zip(chosen, ends, strict=True)):
            paths = around(name, names)
            cut = partial(self._cut_for, paths, (end - start) * step_ns)
            self._scheduler.after(start * step_ns, partial(self._unless_healed, cut))

    def _take_over(self) -> None:
        """Isolates a node until its peers have taken over, then reconnects it with its calls still pending."""
        name, *_ = names = self._shuffled()
        self._happened("partition_takeover", name)
        length_ns = self._rng.randint(TAKEOVER_NS_MIN, TAKEOVER_NS_MAX)
        self._cut_for(around(name, names), length_ns)
        for _ in range(self._plan.list_changes):
            self._scheduler.after(self._rng.randrange(length_ns), partial(self._unless_healed, self._change_list))

    def _return_with_a_backlog(self) -> None:
        """Isolates a node, and then lets it answer its peers long before they have its writes."""
        name, *_ = names = self._shuffled()
        self._happened("slow_catch_up", name)
        length_ns = self._rng.randint(SECOND_NS, TAKEOVER_NS_MAX)
        self._cut_for(around(name, names), length_ns)
        hold_back = partial(self._target.hold_back_data, name, self._rng.randint(SECOND_NS, BACKLOG_NS_MAX))
        self._scheduler.after(length_ns, partial(self._unless_healed, hold_back))

    def _firewall(self) -> None:
        """Rejects the connections between a live node and all of its peers, or all but one."""
        name, *others = self._shuffled()
        paths = between([name], others[self._rng.choice((0, 0, 1)) :])
        if paths:
            self._happened("firewall", name)
            self._network.reject(paths)
            self._heal_after(paths, self._rng.randint(100 * MILLISECOND_NS, self._rng.choice(FIREWALL_NS_MAX)))

    def _change_list(self) -> None:
        change = self._target.change_list(self._rng)
        if change is not None:
            self._happened(*change)

    def _cut_for(self, paths: list[Path], duration_ns: int) -> None:
        cut = list(paths)  # copied, because `_cuts` compares by identity
        self._network.cut(cut)
        self._heal_after(cut, duration_ns)

    def _heal_after(self, cut: list[Path], duration_ns: int) -> None:
        self._cuts.append(cut)
        self._scheduler.after(duration_ns, partial(self._heal_paths, cut))

    def _heal_paths(self, paths: list[Path]) -> None:
        if not self._is_healed:
            self._trace.note("mend")
            self._cuts = [cut for cut in self._cuts if cut is not paths]
            self._network.heal(paths)

    # --- processes

    def _crash(self) -> None:
        rng = self._rng
        kind = rng.random()
        if kind < self._plan.all_at_once:
            self._happened("crash_all", "")
            for name in self._target.names:
                self._crash_now(name, wipe=False)
            return
        if kind < self._plan.all_at_once + CRASHES_OF_EACH:
            self._happened("crash_rolling", "")
            at_ns = 0
            for name in self._target.names:
                self._scheduler.after(at_ns, partial(self._crash_now, name, wipe=False))
                at_ns += rng.randint(SECOND_NS, 5 * SECOND_NS)
            return
        name = rng.choice(self._target.names)
        wipe = rng.random() < self._plan.disk_losses
        if rng.random() < CRASHES_AT_WRITE:
            self.armed[name] = wipe
        else:
            self._crash_now(name, wipe=wipe)

    def _crash_now(self, name: str, *, wipe: bool) -> None:
        may_lose_disk = self._disks_lost != self._plan.disk_losses_max
        wipe = wipe and may_lose_disk
        if self._is_healed or not self._target.crash(name, wipe=wipe):
            return
        self._disks_lost += wipe
        self._happened("crash_disk_lost" if wipe else "crash", name)
        rng = self._rng
        if may_lose_disk and not wipe and rng.random() < DISK_DAMAGES:
            kind = rng.choice(DAMAGES)
            if self._target.damage(name, kind):
                self._disks_lost += 1
                self._happened(kind, name)
        if rng.random() < NAMES_MOVED and self._target.move(name):
            self._happened("name_moved", name)
        delay_ns = rng.randint(100 * MILLISECOND_NS, self._plan.down_ns_max)
        self._scheduler.after(delay_ns, partial(self._unless_healed, partial(self._restart, name)))

    def _stop_in_a_partial_partition(self) -> None:
        """Stops the one node that could tell two others about each other, so that it declines their polls."""
        name, *others = self._shuffled()
        duration_ns = self._rng.randint(100 * MILLISECOND_NS, DRAIN_NS_MAX)
        if self._target.drain(name, duration_ns, partial(self._end_and_restart, name)):
            self._happened("orderly_stop", name)
            self._cut_for(between(others[:1], others[1:2]), duration_ns + self._rng.randint(0, DRAIN_NS_MAX))

    def _end_and_restart(self, name: str) -> None:
        """Ends a node that has drained or cannot commit. Unlike a crash, this also happens after the heal."""
        self._target.crash(name, wipe=False)
        delay_ns = 0 if self._is_healed else self._rng.randint(100 * MILLISECOND_NS, DRAIN_NS_MAX)
        self._scheduler.after(delay_ns, partial(self._restart, name))

    def _vanish(self) -> None:
        name = self._rng.choice(self._target.names)
        if self._target.switch_off(name):
            self._happened("machine_vanished", name)
            delay_ns = self._rng.randint(SECOND_NS, OFF_NS_MAX)
            self._scheduler.after(delay_ns, partial(self._unless_healed, partial(self._restart, name)))

    def _add(self) -> None:
        """Adds a node with an empty disk: a new node, or an existing node that loses its disk."""
        if self._rng.random() < ADDED:
            self._if_done("node_joined", "", self._target.join() is not None)
            return
        name = self._rng.choice(self._target.names)
        if self._target.crash(name, wipe=True):
            self._happened("crash_disk_lost", name)
            delay_ns = self._rng.randint(100 * MILLISECOND_NS, SECOND_NS)
            self._scheduler.after(delay_ns, partial(self._restart, name))

    def _lose_a_send(self) -> None:
        self._sends_to_lose += 1

    def _kill(self) -> None:
        """Kills a node between two commits, with one on disk and the next in flight."""
        self._last_commits[self._rng.choice(self._target.names)] = self._rng.randint(1, COMMITS_OF_A_TURN)

    def _restart(self, name: str) -> None:
        if self._target.restart(name):
            self._happened("restart", name)

    def _crash_host(self) -> None:
        name = self._rng.choice(self._target.names)
        self._if_done("host_crash", name, self._target.crash_host(name))

    def _pause(self) -> None:
        name = self._rng.choice(self._target.names)
        duration_ns = self._rng.randint(100 * MILLISECOND_NS, self._plan.pause_ns_max)
        self._if_done("pause", name, self._target.pause(name, duration_ns))

    def _stall(self) -> None:
        """Blocks a node's event loop, as a CPU-bound callback would."""
        name = self._rng.choice(self._target.names)
        duration_ns = self._rng.randint(50 * MILLISECOND_NS, STALL_NS_MAX)
        self._if_done("loop_stall", name, self._target.pause(name, duration_ns))

    def _slow_down(self) -> None:
        name = self._rng.choice(self._target.names)
        lag_ns = self._rng.randint(MILLISECOND_NS, SLOW_LAG_NS_MAX)
        duration_ns = self._rng.randint(SECOND_NS, 20 * SECOND_NS)
        self._if_done("slow_node", name, self._target.slow_down(name, lag_ns, duration_ns))

    def _fill_disk(self) -> None:
        name = self._rng.choice(self._target.names)
        duration_ns = self._rng.randint(SECOND_NS, 10 * SECOND_NS)
        self._if_done("disk_full", name, self._target.fill_disk(name, duration_ns))

    # --- clocks

    def _jump_clock(self) -> None:
        name = self._rng.choice(self._target.names)
        delta_ms = self._rng.randint(-CLOCK_JUMP_MS_MAX, CLOCK_JUMP_MS_MAX)
        self._if_done("clock_jump", name, self._target.jump_clock(name, delta_ms))

    def _drift_clock(self) -> None:
        name = self._rng.choice(self._target.names)
        ppm = self._rng.randint(-DRIFT_PPM_MAX, DRIFT_PPM_MAX)
        self._if_done("clock_drift", name, self._target.drift_clock(name, ppm))

    def _freeze_clock(self) -> None:
        name = self._rng.choice(self._target.names)
        self._if_done("clock_freeze", name, self._target.freeze_clock(name))

    # --- the rest

    def _reset_link(self) -> None:
        self._if_done("link_reset", "", self._target.reset_link(self._rng))

    def _join(self) -> None:
        """Adds a node. Usually it leaves again, and sometimes its name is reused."""
        name = self._target.join()
        self._if_done("node_joined", name or "", name is not None)
        for action in (self._leave, self._join):
            if self._rng.random() > LEAVES:
                break
            delay_ns = self._rng.randint(2 * SECOND_NS, STAY_NS_MAX)
            self._scheduler.after(delay_ns, partial(self._unless_healed, action))

    def _leave(self) -> None:
        name = self._target.leave(self._rng)
        self._if_done("node_left", name or "", name is not None)

    def _shuffled(self) -> list[str]:
        names = list(self._target.names)
        self._rng.shuffle(names)
        return names

    def _unless_healed(self, action: Callable[[], object]) -> None:
        if not self._is_healed:
            action()

    def _if_done(self, kind: str, detail: str, is_done: bool) -> None:
        if is_done:
            self._happened(kind, detail)

    def _happened(self, kind: str, detail: str) -> None:
        self._counts[kind] += 1
        self._trace.note(f"fault.{kind}", detail)

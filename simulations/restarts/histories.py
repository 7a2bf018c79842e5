"""Histories of counters on machines that restart hundreds of times.

Pushes get lost, members stay away, a non-voter is replaced, and disks are set back or swapped with their copies. A
snapshot stands in for a node until the original returns, and a node starts on its image from before the others joined.
Such a disk may first meet an empty node. It may be refused only if the lag cannot protect it, and is then replaced by
an empty disk. The rights of a bounded counter are spent, transferred and reclaimed. After each step, every node's count
must be exactly the sum of the updates that it has applied. A session token must never be accepted by a node that lacks
its events. At the end, further restarts must leave no total beyond the lag, and no larger tokens.
"""

import copy
from collections.abc import Callable
from typing import Any, Final, NamedTuple

from crdtmesh.crdts import registry
from crdtmesh.crdts.core.dots import DOT_BITS
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.counters.counter_bounded import BOUNDED_COUNTER
from crdtmesh.replication.levels import NON_VOTERS_KEY
from crdtmesh.replication.options import ReplicationOptions
from crdtmesh.replication.outputs import EntryKey, EventRun
from simulations.restarts.mesh import Disk, RestartingMesh

RESTARTS: Final = 200
VOTERS: Final = "abc"
# Far below the production value, so that a history crosses it often.
LAG: Final = 3
RESET: Final = EntryKey("shop", "reset", "PNCounter")
_SIZE_STARTS: Final = 7
_EMPTY: Final = "empty"
_INCREMENT: Final = Operation("increment", (1,))
_NESTED: Final = Operation("update", ("milk", "PNCounter", "increment", 1))


class Counter(NamedTuple):
    """An entry, the operation that adds 1 to it, and the path to the count in its value."""

    key: EntryKey
    operation: Operation
    path: tuple[str, ...] = ()


STOCK: Final = Counter(EntryKey("shop", "stock", "BoundedCounter"), _INCREMENT, ("value",))
COUNTERS: Final = (
    Counter(EntryKey("shop", "sold", "PNCounter"), _INCREMENT),
    Counter(EntryKey("shop", "visits", "GCounter"), _INCREMENT),
    Counter(EntryKey("shop", "products", "PNCounterMap"), Operation("increment", ("milk", 1)), ("milk",)),
    Counter(EntryKey("shop", "shelves", "ORMap"), _NESTED, ("milk", "PNCounter")),
    Counter(EntryKey("shop", "offers", "RWMap"), _NESTED, ("milk", "PNCounter")),
    STOCK,
)


class Violation(Exception):
    """A check of the history has failed."""


class RestartHistory:
    """One random history."""

    def __init__(self, seed: int) -> None:
        options = ReplicationOptions(shards=2, checkpoint_log_rows=16, trim_runs_min=16, base_runs_min=2)
        self.mesh = RestartingMesh(seed, options, lag=LAG)
        self.rng = self.mesh.rng
        self.restarts = 0
        self._increments: dict[Counter, list[EventRun]] = {counter: [] for counter in COUNTERS}
        self._decrements: list[EventRun] = []
        # The heir of each run's rights. Real nodes record it in a linearizable register.
        self._heirs: dict[bytes, bytes] = {}
        # Session tokens for the first counter, each with the increments that its node had applied.
        self._tokens: list[tuple[bytes, set[EventRun]]] = []
        self._away = ""
        self._non_voter = "pod"
        self.refusals = 0
        self._image = self._make_image()
        for name in VOTERS[1:]:
            self.mesh.join(name)
        self.mesh.join(self._non_voter, votes=False)

    def run(self, restarts: int, *, only: str = "") -> None:
        """Runs the history. Raises `Violation` at the first failed check.

        With `only`, each node first starts a few times, all further steps have this name, and sizes are not checked.
        """
        steps: dict[Callable[[str], None], int] = {
            self._work_a_day: 40,
            self._use_rights: 15,
            self._lose_a_push: 6,
            self._stay_away: 3,
            self._set_back: 2,
            self._swap_with_a_copy: 1,
            self._let_a_snapshot_stand_in: 4,
            self._start_on_the_image: 1,
            self._reset: 1,
            self._replace_the_non_voter: 1,
        }
        if only:
            steps = {getattr(self, f"_{only}"): 1}
            self._age()
            self.restarts = 0
        while self.restarts < restarts:
            name = self.rng.choice([each for each in VOTERS if each != self._away])
            self.rng.choices(list(steps), list(steps.values()))[0](name)
            self._check_counts()
            if self.mesh.refused:
                raise Violation(f"the disk of {min(self.mesh.refused)} was refused although it could be merged")
            self._check_a_token(name)
        if not only:
            self._check_sizes()
        self._heal()
        self._check_counts()
        if (least := min(self._rights(VOTERS[0]).values())) < 0:
            raise Violation(f"a run has used {-least} more rights than it had")
        for token, _ in self._tokens:
            if not all(self.mesh.accepts(name, token) for name in self.mesh.replicas):
                raise Violation("a node that has all events does not accept an old session token")

    # --- steps

    def _restart(self, name: str) -> None:
        self.restarts += 1
        self.mesh.start(name)
        self.mesh.link(name, without=self._away)
        self.mesh.wait(*[100, 200, 1_000] * 2)  # the members confirm the claim, and then the seals

    def _heal(self) -> None:
        self._away = ""
        self.mesh.heal()

    def _age(self) -> None:
        self._heal()
        for name in VOTERS * LAG:
            self._restart(name)
            self._sell(name)

    def _sell(self, name: str, counters: tuple[Counter, ...] = COUNTERS) -> None:
        if STOCK in counters:
            self._reclaim(name)
        for counter in counters:
            event = self.mesh.update(name, counter.key, counter.operation)
            assert event is not None
            self._increments[counter].append(event)

    def _rights(self, name: str) -> dict[bytes, int]:
        view = self.mesh.replicas[name].read(STOCK.key)
        return {} if view is None else BOUNDED_COUNTER.rights(view.store)

    def _reclaim(self, name: str) -> None:
        """Reclaims the rights of a node's earlier runs, except those that a copy of its disk has claimed."""
        *earlier, own = self.mesh.disks[name].runs
        won = {own}
        rights = self._rights(name)
        for run in reversed(earlier):
            if self._heirs.setdefault(run, own) not in won:
                break
            won.add(run)
            if rights.get(run):
                self.mesh.update(name, STOCK.key, Operation("reclaim", (run.hex(),)))
                rights = self._rights(name)

    def _use_rights(self, name: str) -> None:
        """Transfers a right to a peer's current or previous run, and spends up to three."""
        self._reclaim(name)
        held = self._rights(name).get(self.mesh.replicas[name].replica_id, 0)
        if held > 0:
            peer = self.rng.choice([each for each in VOTERS if each != name])
            receiver = self.rng.choice(self.mesh.disks[peer].runs[-2:])
            self.mesh.update(name, STOCK.key, Operation("transfer", (receiver.hex(), 1)))
        for _ in range(min(held - 1, 3)):
            event = self.mesh.update(name, STOCK.key, Operation("decrement"))
            assert event is not None
            self._decrements.append(event)

    def _work_a_day(self, name: str) -> None:
        self._restart(name)
        self._sell(name, tuple(self.rng.sample(COUNTERS, 2)))
        self._sell(self.rng.choice(list(self.mesh.replicas)), COUNTERS[:1])
        if self.rng.random() < 0.7:
            self.mesh.drain()

    def _lose_a_push(self, name: str) -> None:
        """Drops the pushes of a run's first updates, which fold, and delivers the next ones."""
        self._restart(name)
        self._sell(name)
        for payloads in self.mesh.links.values():
            payloads.clear()
        self._sell(name)
        self.mesh.drain()

    def _stay_away(self, name: str) -> None:
        self._heal()
        self._away = self.rng.choice((name, self._non_voter))
        self.mesh.isolate(self._away)

    def _set_back(self, name: str) -> None:
        """Returns a node to a snapshot of its running disk. Only one peer has its later updates, and is away."""
        self._heal()
        self._sell(name)
        self.mesh.drain()
        snapshot = copy.deepcopy(self.mesh.disks[name])
        witness = self.rng.choice([each for each in self.mesh.replicas if each != name])
        self.mesh.isolate(name, keep=witness)
        self._sell(name)
        self.mesh.drain()
        self.mesh.isolate(witness)
        self._away = witness
        self.mesh.disks[name] = snapshot
        for _ in range(LAG):
            self._restart(name)
        if self.rng.random() < 0.5:
            self._return_without_repairs(witness)
        self._sell(name)
        self._heal()

    def _return_without_repairs(self, name: str) -> None:
        """Links a node again, but loses its messages about the counters' system for a while."""
        mesh = self.mesh
        mesh.link(name)
        for _ in range(4):
            self._deliver_without_counters(name)
            mesh.now_ns += mesh.options.repair_interval_ns
            for each in mesh.replicas:
                mesh.tick(each)

    def _deliver_without_counters(self, name: str) -> None:
        """Delivers all messages, except a node's messages about the counters' system."""
        mesh = self.mesh
        while ways := [way for way, payloads in mesh.links.items() if payloads]:
            for way in ways:
                if way[0] == name and b"\x04shop" in mesh.links[way][0][:8]:
                    mesh.links[way].popleft()
                else:
                    mesh.deliver(*way)

    def _swap_with_a_copy(self, name: str) -> None:
        """Runs a node offline on its disk, then on an earlier copy of the stopped disk, then on the original again."""
        self._sell(name)
        self._heal()
        original = self.mesh.disks[name]
        copied = copy.deepcopy(original)
        self._restart(name)
        self._sell(name)  # these updates fold, and their pushes are lost
        self.mesh.isolate(name)
        self._sell(name)
        self.mesh.disks[name] = copied
        self._restart(name)
        self._sell(name)
        self._heal()
        self.mesh.disks[name] = original
        self._restart(name)

    def _make_image(self) -> Disk:
        """Lets the first voter work alone for a few starts, and returns a copy of its disk."""
        name = VOTERS[0]
        self.mesh.join(name)
        self._sell(name)
        for _ in range(self.rng.choice((0, 2 * LAG))):
            self._restart(name)
            self._sell(name)
        image = copy.deepcopy(self.mesh.disks[name])
        self._restart(name)
        return image

    def _start_on_the_image(self, _: str) -> None:
        """Starts the first voter on its image, without a network at first. Afterwards it returns to its own disk."""
        mesh, name = self.mesh, VOTERS[0]
        self._sell(name)
        self._heal()
        original = mesh.disks[name]
        mesh.disks[name] = copy.deepcopy(self._image)
        starts = self.rng.choice((1, 1, LAG + 1))
        has_sold = self.rng.random() < 0.7
        for _start in range(starts):
            self._start_offline(name, sells=has_sold)
        self._meet(name, may_be_refused=has_sold and len(self._image.runs) + starts > LAG)
        mesh.disks[name] = original
        self._restart(name)

    def _let_a_snapshot_stand_in(self, name: str) -> None:
        """Replaces a node with a snapshot of its running disk for some starts. Then the original returns."""
        mesh = self.mesh
        self._heal()
        self._restart(name)
        self._sell(name, tuple(self.rng.sample(COUNTERS, 2)))
        mesh.drain()
        snapshot = copy.deepcopy(mesh.disks[name])
        ending = self.rng.choice(("idle", "offline", "offline", "pushes lost", "folds lost"))
        if ending == "offline":
            mesh.isolate(name)
        if ending != "idle":
            self._sell(name)
        if ending == "folds lost":
            self._deliver_without_counters(name)
        original, mesh.disks[name] = mesh.disks[name], snapshot
        starts = self.rng.choice((1, LAG - 1, LAG, LAG + 2))
        for _ in range(starts):
            self._restart(name)
            self._sell(name)
            mesh.drain()
        self._heal()
        mesh.disks[name] = original
        self._start_offline(name, sells=self.rng.random() < 0.5)
        self._meet(name, may_be_refused=ending == "pushes lost" or (ending != "idle" and starts >= LAG))

    def _start_offline(self, name: str, *, sells: bool) -> None:
        self.restarts += 1
        self.mesh.start(name)
        self.mesh.wait(1_000)
        if sells:
            self._sell(name)

    def _meet(self, name: str, *, may_be_refused: bool) -> None:
        """Links a node that runs on an old disk. If the disk is refused, an empty disk replaces it."""
        mesh = self.mesh
        digest = mesh.replicas[name].digest("shop")
        if self.rng.random() < 0.5:
            self._meet_through_an_empty_node(name)
        mesh.link(name)
        self._heal()
        self._check_counts()
        if name not in mesh.refused or not may_be_refused:
            return
        self.refusals += 1
        peer = mesh.refused[name].peer
        if mesh.replicas[name].digest("shop") != digest:
            raise Violation(f"the refused disk of {name} was changed")
        for counter, events in self._increments.items():
            unsent = self._applied(name, counter) - self._applied(peer, counter)
            if unsent and counter.key not in mesh.refused[name].unsent:
                raise Violation(f"the refusal of {name} does not list {counter.key.key}")
            self._increments[counter] = [event for event in events if event not in unsent]
        mesh.disks[name] = Disk()
        self._restart(name)
        self._heal()

    def _meet_through_an_empty_node(self, name: str) -> None:
        """Links an empty node to an old disk and to a member, in either order, before any state has reached it."""
        mesh = self.mesh
        mesh.start(_EMPTY)
        member = self.rng.choice([each for each in VOTERS if each != name])
        for peer in self.rng.sample((name, member), 2):
            mesh.connect(_EMPTY, peer)
        mesh.wait(10, 10, 5_000)
        self._check_counts()
        mesh.isolate(_EMPTY)
        del mesh.replicas[_EMPTY], mesh.disks[_EMPTY]

    def _reset(self, name: str) -> None:
        """Resets a counter at a node that is partitioned right after it has confirmed the writer's claim."""
        self.mesh.update(name, RESET, _INCREMENT)
        self._heal()
        for _ in range(LAG):
            self._restart(name)
        self.mesh.isolate(self._non_voter)
        self.mesh.update(self._non_voter, RESET, Operation("reset"))
        self.mesh.wait(5_000, 5_000)
        self._heal()
        if self.mesh.replicas[name].read(RESET) is not None:
            raise Violation("a reset was undone although nobody updated the counter")

    def _replace_the_non_voter(self, name: str) -> None:
        leaving = self._non_voter
        self._sell(leaving)
        self._heal()
        self.mesh.replicas[leaving].succession.leave()
        self.mesh.update(leaving, NON_VOTERS_KEY, Operation("remove", (leaving,)))
        self.mesh.drain()
        self.mesh.isolate(leaving)
        del self.mesh.replicas[leaving]
        self.restarts += 1
        self._non_voter = f"pod-{self.restarts}"
        self.mesh.join(self._non_voter, votes=False)

    # --- checks

    def _applied(self, name: str, counter: Counter) -> set[EventRun]:
        return self._applied_among(name, counter.key, self._increments[counter])

    def _applied_among(self, name: str, key: EntryKey, events: list[EventRun]) -> set[EventRun]:
        shard = self.mesh.replicas[name]._systems.find_for(key)
        if shard is None:
            return set()
        find = shard.table.find
        return {each for each in events if (find(each.replica_id) or 0) << DOT_BITS | each.first in shard.applied}

    def _check_counts(self) -> None:
        for name, replica in self.mesh.replicas.items():
            for counter in COUNTERS:
                count: Any = 0
                if (view := replica.read(counter.key)) is not None:
                    count = view.value()
                    for step in counter.path:
                        count = count[step]
                expected = len(self._applied(name, counter))
                if counter is STOCK:
                    expected = max(0, expected - len(self._applied_among(name, STOCK.key, self._decrements)))
                if count != expected:
                    raise Violation(f"{name} reads {count} for {counter.key.key}, but its updates add up to {expected}")

    def _check_a_token(self, name: str) -> None:
        self._tokens.append((self.mesh.replicas[name].token(COUNTERS[0].key), self._applied(name, COUNTERS[0])))
        token, increments = self.rng.choice(self._tokens[-8:])
        reader = self.rng.choice(list(self.mesh.replicas))
        if self.mesh.accepts(reader, token) and not increments <= self._applied(reader, COUNTERS[0]):
            raise Violation(f"{reader} accepts a session token whose events it lacks")

    def _check_sizes(self) -> None:
        """Restarts each voter often while a member is away. Once it is back, only totals within the lag may remain."""
        self._age()
        token_bytes = self._fold_everywhere()
        self._away = self._non_voter
        self.mesh.isolate(self._away)
        for name in VOTERS * _SIZE_STARTS:
            self._restart(name)
            self._sell(name)
        token_bytes_after = self._fold_everywhere()
        for counter in COUNTERS:
            # The rows of a bounded counter may wait for a further lag (`bounded_folding`).
            lag = 2 * LAG if counter is STOCK else LAG
            for name in VOTERS:
                if overdue := self._runs_in(counter).intersection(
                    self.mesh.disks[name].runs[-_SIZE_STARTS - LAG : -lag]
                ):
                    raise Violation(f"{counter.key.key} keeps {len(overdue)} totals of {name} beyond the lag")
        if token_bytes_after > token_bytes + 8:
            raise Violation(f"restarts grew a session token from {token_bytes} to {token_bytes_after} bytes")
        for counter, events in self._increments.items():
            if any(len(self._applied(name, counter)) != len(events) for name in self.mesh.replicas):
                raise Violation(f"increments of {counter.key.key} were lost")

    def _fold_everywhere(self) -> int:
        """Lets every node fold, and returns the size of a token."""
        self._heal()
        for name in self.mesh.replicas:
            self._sell(name)
        self._heal()
        return len(self.mesh.replicas[VOTERS[0]].token(COUNTERS[0].key))

    def _runs_in(self, counter: Counter) -> set[bytes]:
        """Returns the runs that have a total in a counter."""
        replica = self.mesh.replicas[VOTERS[0]]
        view, shard = replica.read(counter.key), replica._systems.find_for(counter.key)
        assert view is not None
        assert shard is not None
        return {shard.table.id_of(dot >> DOT_BITS) for dot in registry.get(counter.key.type_name).dots(view.store)}


def history(seed: int, restarts: int = RESTARTS, *, only: str = "") -> list[str]:
    """Runs the history of a seed and returns its violations."""
    run = RestartHistory(seed)
    try:
        run.run(restarts, only=only)
    except Violation as violation:
        return [f"after {run.restarts} restarts: {violation}"]
    return []

"""A model of ownership and outcomes of durable work on three voters, checked in every order of steps.

It has one task and up to two faults (stop and restart, pause, partition), which hit one node at a time. Membership
views stay stale after a node returns. A round with a majority is one step between two nodes, because
`tests/property/agreement_model.py` checks its messages. `search` can leave out one rule, to show that it is needed.
"""

from collections.abc import Iterator
from typing import Any, NamedTuple

RULES = {  # name: (rule, case that shows what happens without it)
    "owner": ("only the recorded owner starts a task, whatever the membership view says", "call"),
    "handover": ("an owner transfers a queue only when it has nothing in flight", "call"),
    "acquire": ("a new owner catches up, also with the previous owner, before it starts a task", "call"),
    "lease": ("a node that has not heard from a majority starts only work that was submitted there", "call"),
    "rejoin": ("after a start, a pause or a partition a node catches up before it starts a task", "call"),
    "shared": ("a node that starts without a majority leaves its replicated overdue tasks alone", "offline start"),
    "stand-in": ("an owner that returns waits while the other of two voters lists its queue", "two voters"),
    "stand-down": ("when a queue leaves that list, its owner catches up again", "two voters"),
    "verdict": ("a node acts only on failures that it detected while it had a majority", "job"),
    "takeover": ("taking a job from its owner needs a ballot that a majority promised", "job"),
    "fence": ("a voter confirms nothing under a ballot lower than its promise", "job"),
    "confirm": ("an outcome is reported only after a majority has confirmed it", "job"),
    "cancel": ("cancel takes a ballot, and keeps an outcome that it finds", "job"),
    "local": ("a job accepted without a majority is not taken over or cancelled elsewhere", "job"),
    "claim": ("a job id that may exist elsewhere is claimed under a ballot before the job starts", "named job"),
    "pin": ("a task's id stays in the opaque state until a majority has the task's removal", "opaque"),
    "adopt": ("an activation catches up before its first task, if another node ran the last one", "opaque"),
    "recheck": ("whether a task is still open is checked when its turn starts", "opaque"),
}
NODES, NOBODY = (0, 1, 2), -1
NONE: frozenset = frozenset()
Steps = Iterator[tuple[str, Any]]


def put(row: tuple, v: int, item: Any) -> tuple:
    return (*row[:v], item, *row[v + 1 :])


class Net(NamedTuple):
    """Faults and membership views. A lease expires before the failure detector declares its holder dead."""

    away: int = NOBODY
    how: str = ""  # "stopped", "paused" or "partitioned"
    dead: frozenset = NONE  # (v, u): v considers u dead
    current: frozenset = frozenset(NODES)  # nodes that have caught up, and whose lease is valid
    failed: frozenset = NONE  # nodes that ever stopped or were declared dead
    faults: int = 1  # faults that may still happen

    def runs(self, v: int) -> bool:
        return v != self.away or self.how == "partitioned"

    def peers(self, v: int) -> list[int]:
        return [] if v == self.away else [w for w in NODES if w not in (v, self.away)]

    def is_alone(self, v: int) -> bool:
        """Partitioned for longer than the grace period."""
        return v == self.away and self.how == "partitioned" and (v, (v + 1) % 3) in self.dead

    def may_replace(self, v: int, u: int, has: dict[str, bool]) -> bool:
        return (v, u) in self.dead and (v in self.current or not has["verdict"])

    def caught_up(self, v: int, has: dict[str, bool]) -> Net:
        if v in self.current:
            return self
        dead = frozenset(pair for pair in self.dead if pair[0] != v or not has["verdict"])
        return self._replace(current=self.current | {v}, dead=dead)

    def gone(self) -> frozenset:
        """The node that is stopped, or has been away for longer than its lease."""
        return frozenset({self.away}) if self.how == "stopped" or (self.how and self.dead) else NONE

    def steps(self, has: dict[str, bool]) -> Steps:
        v = self.away
        if v == NOBODY:
            for u in NODES if self.faults else ():
                after = self._replace(away=u, faults=self.faults - 1, dead=NONE)
                yield f"n{u} is paused", after._replace(how="paused")
                yield f"n{u} is partitioned", after._replace(how="partitioned")
                yield f"n{u} stops", after._replace(how="stopped", current=self.current - {u}, failed=self.failed | {u})
            if self.dead:
                yield "membership views agree again", self._replace(dead=NONE)
            return
        dead = {(u, v) for u in NODES if u != v} | {(v, u) for u in NODES if u != v and self.runs(v)}
        current = self.current - {v} if has["lease"] or not self.runs(v) else self.current
        yield f"n{v} is declared dead", self._replace(dead=frozenset(dead), current=current, failed=self.failed | {v})
        back = self._replace(away=NOBODY, how="")
        yield f"n{v} is back", back.caught_up(v, has) if self.gone() and not has["rejoin"] else back


def repeated(state: Any, v: int, owners: frozenset, *, is_own: bool) -> str:
    """Returns why node v must not start the task now, if at all. `late` nodes were away when it was finished."""
    if state.net.is_alone(v):
        return "" if is_own or not state.ran - {v} else f"n{v} has no majority, and repeats another node's work"
    if v in state.late and v != state.net.away:
        return f"n{v} starts a task that was finished before it came back"
    is_excused = not state.ran or (owners | state.ran | {v}) & state.net.failed
    return "" if is_excused else f"it starts at n{min(state.ran)} and at n{v}, and no owner has failed"


def faults(state: Any, has: dict[str, bool], *memory: str) -> Steps:
    """The network's steps. A node that stops leaves the sets named in `memory`."""
    for text, net in state.net.steps(has):
        lost = {name: getattr(state, name) - {net.away} for name in memory} if net.how == "stopped" else {}
        yield text, state._replace(net=net, **lost)


class Call(NamedTuple):
    """A call, submitted at n0, for a target without an opaque state. The queue's register is taken as linearizable."""

    moves: int  # how often the queue may change its owner
    net: Net = Net()
    owners: frozenset = frozenset({1})  # all owners so far
    owner: tuple = (0, 1)  # the register: epoch, node
    seen: tuple = ((0, 1),) * 3  # each node's copy of it
    removed: frozenset = NONE  # nodes that have the task's removal
    running: frozenset = NONE
    ran: frozenset = NONE
    late: frozenset = NONE
    missed: frozenset = NONE  # nodes that were away when another one started it
    awaits: tuple = ()  # after a transfer: the new owner, and the node whose completions it has not fetched yet
    wrong: str = ""

    def steps(self, has: dict[str, bool]) -> Steps:
        net = self.net
        yield from faults(self, has, "running")
        for v in filter(net.runs, NODES):
            owns = self.seen[v][1] == v if has["owner"] else v == 1 or (v, 1) in net.dead
            is_awaiting = self.awaits[:1] == (v,) and (self.awaits not in net.dead or self.awaits[1] in net.peers(v))
            may = (owns and v in net.current and not is_awaiting) or (v == 0 and net.is_alone(v))
            if may and v not in self.removed | self.running:
                wrong = repeated(self, v, self.owners, is_own=v == 0)
                if v in self.missed and v != net.away and not self.ran & net.failed:
                    wrong = wrong or f"n{v} came back, and repeats the work of a healthy node"
                after = self._replace(running=self.running | {v}, ran=self.ran | {v}, missed=self.missed | net.gone())
                awaits = () if self.awaits[:1] == (v,) and v in net.current else self.awaits
                yield f"n{v} starts the call", after._replace(wrong=wrong, awaits=awaits)
            if v in self.running:
                yield f"n{v} completes it", self._replace(running=self.running - {v}, removed=self.removed | {v})
            for w in net.peers(v):
                yield f"n{v} catches up with n{w}", self.pull(v, w, net.caught_up(v, has))
                if self.owner[0] >= self.moves or not has["owner"]:
                    continue
                if net.may_replace(v, self.owner[1], has):
                    yield f"n{v} takes the queue over, with n{w}", self.move(v, w, v, has)
                if self.owner[1] == v and (v not in self.running or not has["handover"]):
                    previous = self.awaits[1] if is_awaiting else v
                    awaits = (w, previous) if has["acquire"] and previous != w else ()
                    yield f"n{v} transfers the queue to n{w}", self.move(v, w, w, has)._replace(awaits=awaits)

    def pull(self, v: int, w: int, net: Net) -> Call:
        removed = self.removed | {v} if w in self.removed else self.removed
        late = self.late | self.net.gone() if len(removed) > 1 else self.late
        seen = put(self.seen, v, max(self.seen[v], self.seen[w]))
        awaits = () if self.awaits == (v, w) else self.awaits
        return self._replace(net=net, seen=seen, removed=removed, late=late, awaits=awaits)

    def move(self, v: int, w: int, to: int, has: dict[str, bool]) -> Call:
        owner = (self.owner[0] + 1, to)
        net = self.net._replace(current=self.net.current - {to}) if has["acquire"] else self.net
        seen = put(put(self.seen, v, owner), w, owner)
        return self._replace(owner=owner, owners=self.owners | {to}, seen=seen, net=net)


class TwoVoters(NamedTuple):
    """A call whose queue n1 owns, in a mesh of two voters. n1 stops and returns; n0 survives it without a ballot.

    The stand-in set and the removal are in different shards, so they reach n1 separately and in any order.
    """

    stops: int = 2
    n1: str = "current"  # "stopped", "missed" (for the grace period), "catching up" or "current"
    listed: tuple = (False, False)  # by node: whether its copy of n0's stand-in set has the queue
    running: frozenset = NONE
    removed: frozenset = NONE
    wrong: str = ""

    def steps(self, has: dict[str, bool]) -> Steps:
        is_linked = self.n1 in ("catching up", "current")
        if is_linked and self.stops:
            yield "n1 stops", self._replace(n1="stopped", stops=self.stops - 1, running=self.running - {1})
        if self.n1 == "stopped":
            yield "n0 has missed n1 for the grace period", self._replace(n1="missed")
        if not is_linked:
            yield "n1 is back", self._replace(n1="catching up")
        if self.n1 == "missed" and 0 not in self.running | self.removed:
            yield (
                "n0 lists the queue and starts the call",
                self._replace(running=frozenset({0}), listed=put(self.listed, 0, True)),
            )
        if self.n1 == "current" and 1 not in self.running | self.removed and not (self.listed[1] and has["stand-in"]):
            wrong = "both voters are linked, and both run the call" if 0 in self.running | self.removed else ""
            yield "n1 starts the call", self._replace(running=self.running | {1}, wrong=wrong)
        for v in self.running:
            yield f"n{v} completes it", self._replace(running=self.running - {v}, removed=self.removed | {v})
        if is_linked:
            yield from self.linked_steps(has)

    def linked_steps(self, has: dict[str, bool]) -> Steps:
        removed = frozenset({0, 1}) if self.removed else NONE
        yield "n1 catches up", self._replace(n1="current", listed=(self.listed[0],) * 2, removed=removed)
        yield "the removal is replicated", self._replace(removed=removed)
        if self.listed[0] and 0 not in self.running:
            yield "n0 takes the queue off its list", self._replace(listed=put(self.listed, 0, False))
        if self.listed == (False, True):
            n1 = "catching up" if has["stand-down"] else self.n1
            yield "n1 receives the empty list", self._replace(n1=n1, listed=(False, False))


class OfflineStart(NamedTuple):
    """A delayed call of n0, which stops, and starts with or without a network. The other nodes are a majority."""

    n0: str = "current"  # "stopped", "offline" (since its start), "partitioned" or "current"
    copy: str = ""  # at the majority: "", "open" or "ended"
    is_marked: bool = False  # n0's watermark covers the call
    due: str = ""  # what n0 was when the call came due
    is_unseen: bool = False  # it was due before n0's latest start
    is_ended_at_n0: bool = False
    has_returned: bool = False  # n0 has caught up since the call came due
    wrong: str = ""

    def steps(self, has: dict[str, bool]) -> Steps:
        if not self.due:
            yield "the call comes due", self._replace(due=self.n0)
        if self.copy == "open":
            yield "the majority runs or cancels it", self._replace(copy="ended")
        if self.n0 == "stopped":
            yield "n0 starts without a majority", self._replace(n0="offline", is_unseen=bool(self.due))
            return
        yield "n0 stops", self._replace(n0="stopped")
        is_ended = self.is_ended_at_n0 or self.copy == "ended"
        yield "n0 catches up", self._replace(n0="current", is_ended_at_n0=is_ended, has_returned=bool(self.due))
        if self.n0 == "current":
            yield "n0 is partitioned", self._replace(n0="partitioned")
            yield "the call is replicated", self._replace(copy=self.copy or "open")
            yield "n0 advances its watermark", self._replace(is_marked=bool(self.copy))
        elif self.due and not self.is_ended_at_n0:
            yield self.without_majority(has)

    def without_majority(self, has: dict[str, bool]) -> tuple[str, Any]:
        if has["shared"] and self.n0 == "offline" and self.is_marked and self.is_unseen:
            return "n0 leaves the call alone", self._replace(wrong="" if self.copy else "no other node has the call")
        was_handed_over = self.is_marked and self.due == "stopped" and not self.has_returned
        wrong = "n0 repeats a call that came due while it was down" if was_handed_over and self.copy == "ended" else ""
        return "n0 runs the call", self._replace(is_ended_at_n0=True, wrong=wrong)


class Record(NamedTuple):
    """A job's record. The greatest one wins."""

    ballot: int = -2  # -2: unknown here; -1: not claimed yet; 0: the first owner's, which needs no promise
    number: int = 0
    owner: int = NOBODY
    outcome: str = ""
    is_local: bool = False


class Job(NamedTuple):
    """A job, submitted at n0. A generated id is new by construction; a chosen one is also submitted at n1."""

    is_named: bool
    clients: frozenset  # what clients may still do: submit at this node, "cancel", "transfer"
    ballots: int  # how many ballots may be taken
    net: Net = Net()
    records: tuple = (Record(),) * 3
    promised: tuple = (0, 0, 0)
    sure: frozenset = NONE  # nodes that know that a majority has confirmed their ballot
    running: frozenset = NONE
    ran: frozenset = NONE
    late: frozenset = NONE
    own: frozenset = NONE  # nodes where it was submitted, or that got it by transfer or with a majority
    told: str = ""
    wrong: str = ""

    def steps(self, has: dict[str, bool]) -> Steps:
        net = self.net
        yield from faults(self, has, "running", "sure")
        for v in filter(net.runs, NODES):
            r = self.records[v]
            if v in self.clients and r.owner == NOBODY:
                first = Record(-1 if self.is_named and has["claim"] else 0, 0, v, "", v not in net.current)
                yield f"it is submitted at n{v}", self.write(v, first, clients=self.clients - {v}, own=self.own | {v})
            if r.owner == v:
                yield from self.owner_steps(v, r, has)
            is_free = r.owner == v or (r.owner != NOBODY and not (r.is_local and has["local"]))
            if is_free and (v, r.owner) in net.dead and not has["takeover"] and not r.outcome:
                yield f"n{v} takes it over", self.write(v, r._replace(number=r.number + 1, owner=v))
            may_cancel = is_free and "cancel" in self.clients and not r.outcome
            if may_cancel and not has["cancel"]:
                after = r._replace(number=r.number + 1, owner=v, outcome="cancelled")
                yield f"n{v} cancels it", self.write(v, after, clients=self.clients - {"cancel"})
            for w in net.peers(v):
                if self.records[w] > r or v not in net.current:
                    yield f"n{v} catches up with n{w}", self.write(v, self.records[w], net=net.caught_up(v, has))
                if max(self.promised) >= self.ballots:
                    continue
                if may_cancel and has["cancel"]:
                    after = self.ballot(v, w, has, "cancelled")._replace(clients=self.clients - {"cancel"})
                    yield f"n{v} cancels it under a ballot, with n{w}", after
                if is_free and net.may_replace(v, r.owner, has) and not self.told:
                    yield f"n{v} takes it over under a ballot, with n{w}", self.ballot(v, w, has)
                if r.owner == v and (r.is_local or r.ballot < max(self.promised[v], self.promised[w])):
                    yield f"n{v} claims it under a ballot, with n{w}", self.ballot(v, w, has)

    def owner_steps(self, v: int, r: Record, has: dict[str, bool]) -> Steps:
        net, is_sure = self.net, r.ballot == 0 or v in self.sure
        if not r.outcome and v not in self.running:
            if (is_sure and (v in net.current or r.is_local)) or (net.is_alone(v) and (is_sure or r.ballot < 0)):
                wrong = repeated(self, v, self.own, is_own=v in self.own)
                yield f"n{v} starts it", self._replace(running=self.running | {v}, ran=self.ran | {v}, wrong=wrong)
            if "transfer" in self.clients and is_sure and not r.is_local and v == 0 and 2 in net.peers(v):
                after = self.write(v, r._replace(number=r.number + 1, owner=2), clients=self.clients - {"transfer"})
                yield "n0 transfers it to n2", after._replace(own=self.own | {2}, sure=self.sure | {2})
        if v in self.running:
            yield f"n{v} finishes it", self.write(v, r._replace(number=r.number + 1, outcome=f"done by n{v}"))
        # Not guaranteed, so left out: the id of a job that ended without a majority is submitted elsewhere too.
        if r.outcome and (not has["confirm"] or (r.is_local and (not self.is_named or self.clients))):
            yield f"n{v} reports {r.outcome!r}", self.tell(r.outcome)._replace(clients=self.clients - {0, 1})
        for w in net.peers(v):
            if r.ballot >= 0 and (r.ballot >= max(self.promised[v], self.promised[w]) or not has["fence"]):
                after = self.write(w, r, sure=self.sure | {v}, own=self.own | {v})
                if r.outcome:
                    yield f"n{w} confirms, and n{v} reports {r.outcome!r}", after.tell(r.outcome, net.gone())
                elif not is_sure:
                    yield f"n{w} confirms that n{v} owns it", after

    def write(self, v: int, r: Record, **changes: Any) -> Job:
        """Stores a record at node v, which stops its handler if the job has ended or has another owner."""
        r = max(r, self.records[v])
        running = self.running if r.owner == v and not r.outcome else self.running - {v}
        return self._replace(records=put(self.records, v, r), running=running, **changes)

    def ballot(self, v: int, w: int, has: dict[str, bool], outcome: str = "") -> Job:
        """A compare-and-set: v and w promise a new ballot, and v rewrites the greatest record that they have."""
        ballot, r = max(self.promised) + 1, max(self.records[v], self.records[w])
        after = self._replace(promised=put(put(self.promised, v, ballot), w, ballot), sure=self.sure - {v})
        is_owned = r.owner != v and r.ballot >= 0 and not self.net.may_replace(v, r.owner, has) and not outcome
        if is_owned or (r.is_local and r.owner != v and has["local"]):
            return after.write(v, r)
        if r.owner not in self.net.failed | {v} and r.ballot >= 0 and not outcome:
            return after._replace(wrong=f"n{r.owner} loses the job, and has never failed")
        return after.write(v, Record(ballot, 0, v, r.outcome or outcome))

    def tell(self, outcome: str, gone: frozenset = NONE) -> Job:
        wrong = f"clients got {self.told!r}, then {outcome!r}" if self.told not in ("", outcome) else ""
        return self._replace(told=outcome, late=self.late | gone, wrong=wrong)


class Opaque(NamedTuple):
    """A call for an opaque state, whose register is taken as linearizable.

    The model relies on neither leases nor membership views: any node may activate the actor, restart or pause at any
    time.
    """

    holder: int = 0  # the node whose activation has the highest ballot
    effects: int = 0  # in the value: whether the call took effect,
    id: str = ""  # its id ("pinned", "kept", or evicted),
    last: int = 0  # and the node that last ran or unpinned a task
    ready: frozenset = frozenset({0})  # activations that may start tasks
    queued: frozenset = NONE  # nodes that have the call in the actor's mailbox
    turn: frozenset = NONE
    removed: frozenset = NONE
    wrong: str = ""

    def steps(self, has: dict[str, bool]) -> Steps:
        for v in NODES:
            me, is_holder = {v}, v == self.holder
            yield f"n{v} restarts", self._replace(ready=self.ready - me, queued=self.queued - me, turn=self.turn - me)
            ready = self.ready | me if self.last == v or not has["adopt"] else self.ready - me
            yield f"n{v} activates the actor", self._replace(holder=v, ready=ready, turn=self.turn - me)
            if v not in self.removed | self.queued | self.turn:
                yield f"n{v} puts the call in its mailbox", self._replace(queued=self.queued | me)
            if v in self.queued & self.ready and not (v in self.removed and has["recheck"]):
                yield f"n{v} starts the turn", self._replace(queued=self.queued - me, turn=self.turn | me)
            if is_holder and v in self.turn:
                after = self._replace(turn=self.turn - me)
                if not self.id:
                    wrong = "the call is in the state twice" if self.effects else ""
                    after = after._replace(effects=1, id="pinned" if has["pin"] else "kept", last=v, wrong=wrong)
                yield f"n{v} commits the turn", after
            if is_holder and self.effects and v not in self.removed and self.id:
                yield f"n{v} removes the task", self._replace(removed=self.removed | me)
            if is_holder and self.id == "pinned" and v in self.ready & self.removed and len(self.removed) > 1:
                yield f"a majority has the removal: n{v} unpins the id", self._replace(id="kept", last=v)
            if is_holder and self.id == "kept" and v not in self.turn:
                yield f"1,024 other calls at n{v} evict the id", self._replace(id="")
            for w in set(NODES) - me:
                removed = self.removed | me if w in self.removed else self.removed
                yield f"n{v} catches up with n{w}", self._replace(removed=removed, ready=self.ready | me)


CASES = {
    "call": Call(2),
    "call, two faults": Call(1, Net(faults=2)),
    "job": Job(False, frozenset({0, "cancel", "transfer"}), 2),
    "job, two faults": Job(False, NONE, 2, Net(faults=2), (Record(0, 0, 0),) * 3, own=frozenset({0})),
    "named job": Job(True, frozenset({0, 1}), 2),
    "offline start": OfflineStart(),
    "opaque": Opaque(),
    "two voters": TwoVoters(),
}


def search(start: Any, without: str) -> tuple[int, list[str]]:
    """Breadth first: the number of states, and the shortest history that ends in a wrong one."""
    has, came, queue = {rule: rule != without for rule in RULES}, {start: None}, [start]
    for state in queue:
        for text, after in state.steps(has):
            if after.wrong:
                lines, step = [after.wrong, text], came[state]
                while step:
                    lines.append(step[1])
                    step = came[step[0]]
                return len(came), lines[::-1]
            if after not in came:
                came[after] = state, text
                queue.append(after)
    return len(came), []

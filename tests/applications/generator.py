"""Draws an application from a seed.

Each seed has only a few kinds of actor, failure and fault, so that one does not hide another (swarm testing). Most
seeds have one node, which costs an eighth of three. A fifth have a partition, with clients on both sides. Another
fifth add or replace machines, with a power cut as their only fault.
"""

import itertools
import random
from collections.abc import Collection
from dataclasses import replace

from tests.applications.offline import with_offline_work
from tests.applications.program import (
    CRDTS,
    EFFECTS,
    EVERY_NODE,
    EXPIRING,
    FAULTS,
    KINDS,
    LATE_S,
    MESSAGES,
    NESTED,
    ORIGINS,
    RETURNS_AT_S,
    ROUTES,
    STATELESS,
    TASKS,
    WITH_ID,
    Absence,
    Actor,
    Application,
    Call,
    Delete,
    Fail,
    Fault,
    Join,
    Operation,
    Policy,
    Read,
    Wait,
    Work,
    Write,
    may_call,
    may_take,
)
from tests.applications.requests import with_repeated_requests

FAILURES = ("error", "refusal", "status", "retry in 2s", "retry in 1h")
CATCHES = ("ignore", "retry", "compensate")
OPERATIONS = ("pause", "restart", "release", "absence", "partition", "retry", "force")

CROWD = 4
"""So many copies of a work overflow the small limits."""

# Few actors can run a job, and the others in this table have the most rules for their retries.
_WEIGHTS = {"job": 8, "contract": 3, "durable": 2, "pipe": 2}

_DEPTH_MAX = 3
_FAULTS_MAX = 3


def draw(seed: int, without: Collection[str] = ()) -> Application:
    """Returns the application of a seed. `without` may have "faults", "waits", "races" and what a release lacks."""
    rng = random.Random(f"absence {seed}")
    if "faults" not in without and rng.random() < 0.15:
        return _with_absence(_Generator(seed, {*without, "faults"}).application(), rng)
    application = _Generator(seed, without).application()
    return application if "faults" in without else with_offline_work(with_repeated_requests(application, seed), seed)


def _with_absence(application: Application, rng: random.Random) -> Application:
    """Moves most work to the moment at which its node returns. Another fault could put that node offline again."""
    absence = Absence(rng.choice(["stop node", "crash node", "suspend", "partition"]), rng.choice([0, 3, 8]))
    works = [replace(work, at_s=work.at_s + rng.choice([0, RETURNS_AT_S, RETURNS_AT_S])) for work in application.works]
    operations = tuple(each for each in application.operations if each.kind != "restart")
    return replace(application, works=tuple(works), operations=operations, nodes=3, absence=absence)


class _Generator:
    def __init__(self, seed: int, without: Collection[str]) -> None:
        self._rng = random.Random(seed)
        self._deletions = random.Random(-seed)  # separate, so that a release without them gets the same other steps
        self._seed = seed
        self._without = without
        self._numbers = itertools.count(1)
        is_calm = "faults" in without
        self._has_partition = not is_calm and self._chance(0.2)
        self._has_join = not (is_calm or self._has_partition) and self._chance(0.25)
        self._nodes = 3 if self._has_partition or self._has_join or (not is_calm and self._chance(0.15)) else 1
        self._has_small_limits = not is_calm and self._chance(0.35)
        is_spared = self._chance(0.5 if self._nodes == 1 or self._has_partition else 0.1)
        self._faults_left = 0 if is_calm or is_spared or self._has_join else _FAULTS_MAX
        self._failures = self._some([*FAILURES, "error", "retry in 1h"], 4)
        self._faults = self._some([each for each in FAULTS if self._nodes > 1 or each != "partition"], 2)
        self._actors = self._draw_actors()

    def application(self) -> Application:
        works = tuple(self._work() for _ in range(self._rng.randint(6, 9)))
        if self._chance(0.3):
            works += (self._poll(),)
        operations = self._operations()
        if "races" not in self._without and self._chance(0.4):
            works += (self._series(),)
        application = Application(self._actors, works, operations, self._nodes, self._has_small_limits, self._seed)
        return self._with_join(application) if self._has_join else application

    def _with_join(self, application: Application) -> Application:
        """Adds a join, and clients that write before it, and at a new node from its first moment."""
        rng = self._rng
        replaces = self._chance(0.3)
        nodes = ("n1",) if replaces or self._chance(0.3) else ("n1", "n2")
        outage = rng.choice([(), (self._node(),), ("n3",), ("n3", "n1", "n2")])
        at_s = rng.choice([0.9, 2.9])
        join = Join(nodes, at_s, replaces, rng.choice([0, 3]), outage, rng.choice([0.1, 1, 4]), rng.choice([1, 15]))
        weak = Actor("x", rng.choice(["local", "available"]), is_template=self._chance(0.5))
        single, subscriber = Actor("w"), Actor("y", is_remote=True)
        works = [
            Work(Call(by, actor.name, self._action(actor), (Write(),)), moment_s)
            for by, actor in (("client", weak), ("client", single), ("message", subscriber))
            for moment_s in (0, at_s + 0.1, at_s + rng.choice([2, 6, 14]))
        ]
        actors = (*application.actors, single, weak, subscriber)
        return replace(application, actors=actors, works=(*application.works, *works), join=join)

    def _chance(self, probability: float) -> bool:
        return self._rng.random() < probability

    def _some(self, values: Collection[str], count_max: int) -> list[str]:
        return self._rng.sample(list(values), self._rng.randint(1, count_max))

    def _node(self) -> str:
        return f"n{self._rng.randint(1, self._nodes)}"

    def _draw_actors(self) -> tuple[Actor, ...]:
        """The last actor is a single writer that never expires, so that it shows how often its callers ran."""
        stateless = [kind for kind in STATELESS if kind not in self._without]
        others = [kind for kind in KINDS if kind not in self._without]
        kinds = [self._rng.choice(stateless), *[self._rng.choice(["single"] * 5 + [*CRDTS, *others]) for _ in range(2)]]
        if self._chance(0.15) or {"history", "projection"} & set(kinds):
            kinds[2:] = ["history", "projection"]
        self._rng.shuffle(kinds)
        actors = []
        for name, kind in zip("abcd", kinds, strict=False):
            is_template = kind != "projection" and self._chance(0.6)
            expires = is_template and kind in EXPIRING and "ttl" not in self._without and self._chance(0.7)
            ttl_s = self._rng.choice([1_800] if "waits" in self._without else [5, 5, 1_800]) if expires else 0
            actors.append(Actor(name, kind, is_template, ttl_s, self._is_remote()))
        return (*actors, Actor("z", is_remote=self._is_remote()))

    def _is_remote(self) -> bool:
        return "faults" not in self._without and self._chance(0.25)

    def _work(self) -> Work:
        call = self._call(ORIGINS, None, 1)
        at_s = self._rng.choice([0, 0, 0, 0.01, 1, 3, 3, 12, LATE_S])
        copies = self._rng.choice([1, CROWD] if self._has_small_limits else [1, 1, 1, 2])
        node = self._node()
        if self._nodes > 1 and self._chance(0.5 if self._has_partition else 0.1):
            return Work(call, at_s, max(copies, self._nodes), EVERY_NODE, "together")
        if "races" not in self._without and self._chance(0.6 if Delete() in call.steps else 0.2):
            sending = "twice" if call.by in WITH_ID and self._chance(0.5) else "together"
            return Work(call, at_s, max(copies, 2), node, sending)
        return Work(call, at_s, copies, node)

    def _poll(self) -> Work:
        """Returns work that reads `z`, changes the answer, fails, and reads again. Other actors may route the read."""
        *others, last = self._actors
        caller = self._rng.choice(others[:2])
        write = Call("nested", last.name, self._action(last), (Write(),))
        read = Call(self._rng.choice(NESTED), last.name, self._action(last), (Read(write.action),))
        for front in reversed(others):
            if may_call("nested", caller, front) and self._chance(0.8 if front.kind in STATELESS else 0.2):
                route = replace(read, by=self._rng.choice(ROUTES))
                read = Call(read.by, front.name, self._action(front), (route,))
        by = self._rng.choice([each for each in (*WITH_ID, *TASKS) if may_call(each, None, caller)])
        steps = (read, write, Fail(self._rng.choice(["error", "retry in 2s"])))
        return Work(Call(by, caller.name, self._action(caller), steps, Policy()), node=self._node())

    def _series(self) -> Work:
        """Returns work whose turns each send several durable or plain calls to one actor."""
        sender, target = self._rng.choices(self._actors, k=2)
        by = self._rng.choice(["durable", "durable", "one-way"])
        write = (Write(),) if may_take(Write(), target) else ()
        steps = [Call(by, target.name, self._action(target), write) for _ in range(3)]
        if may_take(Write(), sender):
            steps.append(Write())
        call = Call("client", sender.name, self._action(sender), tuple(steps))
        return Work(call, self._rng.choice([0, 12]), 2, self._node(), "together")

    def _action(self, actor: Actor) -> str:
        return f"{actor.name}{next(self._numbers)}"

    def _call(self, ways: Collection[str], caller: Actor | None, depth: int) -> Call | None:
        """Returns a call in one of these ways, or None if no actor can be called so."""
        choices = [(by, actor) for by in ways for actor in self._actors if may_call(by, caller, actor)]
        if not choices:
            return None
        weights = [_WEIGHTS.get(by, 1) * (0.2 if depth == 1 and actor.name == "z" else 1) for by, actor in choices]
        ((by, actor),) = self._rng.choices(choices, weights)
        action = self._action(actor)
        policy = None
        if by != "event" and self._chance(0.6 if depth == 1 else 0.3):
            policy = Policy(self._rng.choice([2, 3, 30, 30]), repeat_calls=self._chance(0.25))
        return Call(by, actor.name, action, self._steps(actor, depth), policy)

    def _steps(self, actor: Actor, depth: int) -> tuple:
        steps = [Write()] if self._chance(0.9) else []
        if "delete" not in self._without and self._deletions.random() < 0.15:
            steps.append(Delete())
        if "waits" not in self._without and self._chance(0.4 if actor.ttl_s == 5 else 0.1):
            steps.append(Wait(self._rng.choice([0.05, 2, 9, 9])))
        if self._faults_left and self._chance(0.1 if depth == 1 else 0.25):
            steps.append(self._fault())
        calls = [] if depth == _DEPTH_MAX else self._calls(actor, depth)
        steps += [self._maybe_twice(call) for call in calls if call.by not in ROUTES]
        self._rng.shuffle(steps)
        if self._chance(0.45):  # mostly after the other steps, which the retry then has to deduplicate
            position = len(steps) if self._chance(0.7) else self._rng.randint(0, len(steps))
            steps.insert(position, Fail(self._rng.choice(self._failures), self._rng.choice([1, 1, 2, 3])))
        return (*[step for step in steps if may_take(step, actor)], *[call for call in calls if call.by in ROUTES])

    def _maybe_twice(self, call: Call) -> Call:
        is_twice = self._chance(0.15) and call.by not in MESSAGES  # a turn has only one broadcast
        return replace(call, times=2) if is_twice else call

    def _calls(self, actor: Actor, depth: int) -> list[Call]:
        calls = []
        if self._chance(0.55 / depth):
            calls.append(self._nested(actor, depth + 1))
        if self._chance(0.35 / depth):
            calls.append(self._call(EFFECTS, actor, depth + 1))
        if actor.kind == "history" and self._chance(0.8):
            calls.append(self._call(["event"], actor, 2) if depth == 1 else None)
        if self._chance(0.55 / depth):
            calls.append(self._call(ROUTES, actor, depth + 1))
        return [call for call in calls if call is not None]

    def _nested(self, caller: Actor, depth: int) -> Call | None:
        if (call := self._call(NESTED, caller, depth)) is None:
            return None
        catch = self._rng.choice(["", "", "ignore", "compensate", *["retry"] * 4 * (call.by == "named")])
        undo = self._call(["nested"], caller, _DEPTH_MAX) if catch == "compensate" else None
        timeout_s = 0 if "waits" in self._without else self._rng.choice([0, 1])
        return Call(call.by, call.actor, call.action, call.steps, call.policy, timeout_s, catch, undo)

    def _fault(self) -> Fault:
        self._faults_left -= 1
        duration_s = self._rng.choice([1, 4, 15])
        delay_ms = self._rng.choice([0, 0, self._rng.randint(1, 5), self._rng.randint(1, 30)])
        return Fault(self._rng.choice(self._faults), duration_s, delay_ms, self._node() if self._chance(0.25) else "")

    def _operations(self) -> tuple[Operation, ...]:
        operations = []
        if self._chance(0.15):
            operations.append(Operation("pause", 0, self._rng.choice(self._actors).name))
        if self._has_partition:  # it begins while writes are in flight, or just before further calls
            at_s = self._rng.choice([0, 0.03, 0.06, 0.9, 1.01, 2.9, 3.01])
            operations.append(Operation("partition", at_s, self._node(), self._rng.choice([4, 15, 15])))
        if "faults" not in self._without and not self._has_join:
            moments_s = [0.02, 1, 4, LATE_S]
            if self._chance(0.12):
                operations.append(Operation("restart", self._rng.choice(moments_s), self._node()))
            if self._chance(0.12):
                operations.append(Operation("release", self._rng.choice(moments_s)))
            if any(actor.is_remote for actor in self._actors) and self._chance(0.25):
                operations.append(Operation("absence"))
        if self._chance(0.8):
            is_forced = self._chance(0.1) and "force" not in self._without
            operations.append(Operation("force" if is_forced else "retry", LATE_S + 20))
        return tuple(operations)

"""A mesh of hand-driven nodes in which one piece of stored work takes effect, fails, and runs again.

The work calls `FIRST`, which may reach `BOOKS`. The last actor of each chain is `PRINTER`, which fails on demand.
Each node has two hosts, so that `BOOKS` can be without one.
"""

import json
from collections import Counter
from itertools import count

from crdtmesh.common.call_metadata import JOB_METADATA, WAITING_METADATA
from crdtmesh.common.cron_times import parse_cron
from crdtmesh.common.levels import OPERATION_METADATA
from crdtmesh.common.nested_calls import NESTED_METADATA, NestedCall
from crdtmesh.common.retry_policy import RETRY_AFTER, RetryPolicy
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.definition import Channel
from crdtmesh.runtime.durable.delivery.call_index import id_of
from crdtmesh.runtime.durable.schedules.cron_schedule import CronSchedule
from crdtmesh.runtime.errors import ErrorCode
from crdtmesh.runtime.kernel.pauses import Selector
from crdtmesh.runtime.messages import Call, CallExtra, CallFailure, TurnEffects
from crdtmesh.runtime.state.opaque_state import OpaqueState
from crdtmesh.runtime.workflow import Broadcast, Invocation, Route, RouteKind, Workflow
from tests.unit.crdtmesh.runtime.durable.delivery.sites.sites import OFFICE, Mesh, Shop
from tests.unit.crdtmesh.runtime.mesh import CALLER, TYPE_URL, definition, raised

FIRST, BOOKS, PRINTER, CART = (ActorAddress(OFFICE, name) for name in ("first", "books", "printer", "cart"))
WORK = b"work"
MINUTE_MS = 60_000
HOUR_MS = 60 * MINUTE_MS
DAY_MS = 24 * HOUR_MS

STATELESS, CRDT, SINGLE_WRITER = "stateless", "crdt", "single-writer"

# How the work fails, besides with an error message.
HANG = "hang"
FINAL = raised("out of paper", is_final=True)
UNREADABLE = raised("unknown field", is_unreadable=True)


def retry_after(delay_ms):
    return raised("later", refusal=json.dumps({"reason": RETRY_AFTER, "values": {"delay_ms": delay_ms}}))


def actor(address, state, **changes):
    if state == CRDT:
        return definition(address, "PNCounter", **changes)
    return definition(address, is_stateful=state == SINGLE_WRITER, **changes)


class RetryMesh(Mesh):
    """Runs the handlers of all hosts.

    Args:
        does: what `FIRST` does besides writing: "write", "nested", "effect", "pipe" or "forward".
        books_at: the node that hosts `BOOKS`. All other actors are at node a.

    Attributes:
        failure: how the work fails now; None if it succeeds.
        books_failure: how `BOOKS` fails before it writes; None if it works.
        other_failure: how other calls fail after `BOOKS` has applied them; None if they succeed.
        result: what `FIRST` returns for the work.
        ran: how often each actor's handler has succeeded for the work.
        arguments, extras: what `BOOKS` has got from the work.
    """

    def __init__(
        self,
        first=SINGLE_WRITER,
        does="forward",
        *,
        books=SINGLE_WRITER,
        nodes="a",
        books_at="a",
        backoff_ms=1_000,
        **changes,
    ):
        retries = (("echo", RetryPolicy(9, backoff_ms, backoff_ms, 0.0)),)
        self.first = actor(FIRST, first, retries=retries, channels=(Channel("orders", "echo"),), **changes)
        self.books = actor(BOOKS, books)
        self.does, self.books_at = does, books_at
        self.failure = self.books_failure = self.other_failure = self.shop = None
        self.has_books_host = True
        self.result = WORK
        self.ran, self.arguments, self.extras = Counter(), [], []
        self._hosts, self._nested, self._numbers = {}, {}, count(1_000_000)
        self._is_job = False
        super().__init__(OFFICE, nodes)

    def started(self, name):
        self._hosts = {key: host for key, host in self._hosts.items() if key[0] != name}
        self._nested = {}
        if name == "a":
            self._hosts[name, FIRST] = self[name].connect(self.first, definition(PRINTER), definition(CART))
        if name == self.books_at and self.has_books_host:
            self.connect_books()

    def connect_books(self):
        self.has_books_host = True
        self._hosts[self.books_at, BOOKS] = self[self.books_at].connect(self.books)

    def lose_books(self):
        self.has_books_host = False
        self[self.books_at].lose(self._hosts.pop((self.books_at, BOOKS)))
        self.deliver()

    def lose_printer(self):
        """Leaves `PRINTER` without a host until node a restarts."""
        self["a"].lose(self._hosts["a", FIRST])
        self._hosts["a", FIRST] = self["a"].connect(self.first, definition(CART))
        self.deliver()

    def restart_printer(self):
        """Replaces the host of `PRINTER`, which interrupts its turns."""
        self["a"].lose(self._hosts["a", FIRST])
        self._hosts["a", FIRST] = self["a"].connect(self.first, definition(PRINTER), definition(CART))
        self.deliver()

    # --- the operator and the clients

    def begin(self, origin, **metadata):
        """Stores the work, and lets it run."""
        node = self["a"]
        self._is_job = origin == "job"
        if origin == "message":
            message = Broadcast("orders", "", TYPE_URL, WORK, is_durable=True)
            self.runtime("a").publishing.send(CALLER, next(self._numbers), OFFICE, message)
        elif origin == "cron":
            self._schedule()
        elif origin == "remote":
            self.shop = Shop(self)
            sender = self.shop["a"]
            sender.call(FIRST, "echo", WORK, extra=CallExtra({}, None, scheduled_ms=sender.wall_ms))
        else:
            metadata |= {JOB_METADATA: "job-1"} if origin == "job" else {}
            node.call(FIRST, "echo", WORK, extra=CallExtra(metadata, None, scheduled_ms=node.wall_ms))
        self.wait(500, step_ms=250)

    def _schedule(self):
        """Runs the one occurrence that a yearly schedule has within the test."""
        cron = CronSchedule(FIRST, "echo", parse_cron("15 22 14 11 *"), TYPE_URL, WORK, {}, by="operator")
        self.runtime("a").calls.schedule(CALLER, next(self._numbers), cron)
        self.deliver()
        self.wait(2 * MINUTE_MS - self["a"].wall_ms % MINUTE_MS, step_ms=1_000)

    def others(self, amount, target=CART):
        """Makes other durable calls, which `CART` forwards to `BOOKS`."""
        node = self["a"]
        for start in range(0, amount, 100):
            extra = CallExtra({}, None, scheduled_ms=node.wall_ms)
            numbers = [next(self._numbers) for _ in range(min(100, amount - start))]
            calls = [Call(number, target, "add", TYPE_URL, b"other", 0, extra) for number in numbers]
            self.runtime("a").invoke(CALLER, calls)
            self.deliver()
            self.wait(50)

    @property
    def sender(self):
        """The node that stores the work."""
        return self["a"] if self.shop is None else self.shop["a"]

    def dead_letters(self):
        return [letter for letter in self.sender.runtime.dead_letters if letter.call.payload == WORK]

    def is_finished(self):
        calls = [call for call in self.sender.runtime.reports.pending_work() if OPERATION_METADATA in call.metadata]
        return not self.dead_letters() and not any(call.payload == WORK for call in calls)

    def retry(self, *, is_forced=False):
        for letter in self.dead_letters():
            self.sender.runtime.calls.retry(CALLER, next(self._numbers), id_of(letter.key), is_forced=is_forced)
        self.wait(1_000, step_ms=250)

    def pause(self, is_paused):
        self.runtime("a").queues.set_paused(CALLER, next(self._numbers), Selector(OFFICE, "first", "echo"), is_paused)
        self.deliver()

    def wait(self, ms, *, step_ms=0):
        """Lets time pass, by default in at most 12 steps."""
        step_ms = step_ms or max(ms // 12, min(ms, 500))
        for _ in range(ms // step_ms):
            for mesh in [self] if self.shop is None else [self, self.shop]:
                for node in mesh.nodes.values():
                    node.advance(step_ms)
                mesh.deliver()
            if self.shop is not None:
                self.shop.receive()
                while self.shop.send():
                    self.shop.receive()
                    self.shop.deliver()

    # --- the hosts

    def deliver(self):
        super().deliver()
        while self._serve():
            super().deliver()

    def _serve(self):
        turns = [(host, turn) for host in self._hosts.values() for turn in host.take()]
        for host, turn in turns:
            host.queue.clear()
            if turn.payload == b"other":
                self._other(host, turn)
            else:
                {FIRST: self._first, BOOKS: self._books, PRINTER: self._finish}[turn.actor](host, turn)
        ended = [call for call in self._nested if self["a"].outcome(call) is not None]
        for call in ended:
            host, turn = self._nested.pop(call)
            if isinstance(self["a"].outcome(call), CallFailure):
                host.answer([], [(turn.number, "the nested call failed", ErrorCode.HANDLER_ERROR)])
            else:
                self._finish(host, turn)
        return bool(turns or ended)

    def _other(self, host, turn):
        if turn.actor == PRINTER:
            host.answer([], [(turn.number, self.other_failure, ErrorCode.HANDLER_ERROR)])
        elif turn.actor == BOOKS:
            self._answer(host, turn, _forward(PRINTER) if self.other_failure else None)
        else:
            self._answer(host, turn, _forward(BOOKS) if turn.actor == CART or turn.action == "remove" else None)

    def _first(self, host, turn):
        if self.does == "nested":
            name = f"nested-{turn.extra.metadata[OPERATION_METADATA]}"
            waiting = "" if self._is_job else f"{host.node.replica.replica_id.hex()}/{turn.number}"
            described = NestedCall(name, is_of_job=self._is_job).encoded()
            extra = CallExtra({WAITING_METADATA: waiting, OPERATION_METADATA: name, NESTED_METADATA: described}, FIRST)
            self._nested[host.node.call(BOOKS, "add", WORK, extra=extra)] = host, turn
        elif self.does in ("pipe", "forward"):
            self._answer(host, turn, Workflow((), None, Route(RouteKind[self.does.upper()], BOOKS.name, "echo", ())))
        else:
            effect = Invocation(BOOKS, "add", TYPE_URL, WORK, True, None, {}, host.node.wall_ms, ())
            self._answer(host, turn, _forward(PRINTER)._replace(effects=[effect] if self.does == "effect" else []))

    def _books(self, host, turn):
        if self.books_failure is UNREADABLE:
            host.answer([], [(turn.number, UNREADABLE, ErrorCode.HANDLER_ERROR)])
            return
        if self.books_failure is not None:
            host.answer([], [(turn.number, "it broke", self.books_failure)])
            return
        self.arguments.append(turn.payload)
        self.extras.append(turn.extra)
        self._answer(host, turn, _forward(PRINTER) if turn.action == "echo" else None)

    def _finish(self, host, turn):
        if self.failure is None:
            self._answer(host, turn, None)
        elif self.failure != HANG:
            host.answer([], [(turn.number, self.failure, ErrorCode.HANDLER_ERROR)])

    def _answer(self, host, turn, workflow):
        declared = {FIRST: self.first, BOOKS: self.books}.get(turn.actor)
        changes = TurnEffects(workflow=workflow)
        if declared is not None and declared.type_name is not None:
            changes = changes._replace(operations=[Operation("increment", (1,))])
        elif declared is not None and declared.is_stateful:
            changes = changes._replace(state=OpaqueState("t", str(next(self._numbers)).encode()))
        if turn.payload != b"other":
            self.ran[turn.actor] += 1
        host.answer([(turn.number, TYPE_URL, self.result if turn.payload == WORK else turn.payload, changes)], [])


def _forward(target):
    return Workflow((), None, Route(RouteKind.FORWARD, target.name, "echo", ()))

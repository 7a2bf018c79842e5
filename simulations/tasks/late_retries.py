"""Directed runs in which work is retried after the deduplication window, with other traffic and a fault in between.

Each takes a seed, which chooses the nodes and the fault, and returns the violations. Every name must be applied once.
"""

import contextlib
import random
from collections.abc import Coroutine, Iterator
from typing import Any, Final
from unittest import mock

from crdtmesh.common.call_metadata import JOB_METADATA
from crdtmesh.common.levels import OPERATION_METADATA
from crdtmesh.edge.unary_calls import PendingCalls, Reply
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.durable.delivery.call_index import id_of
from crdtmesh.runtime.durable.delivery.dead_letters import DeadLetter
from crdtmesh.runtime.errors import Outcome
from crdtmesh.runtime.messages import CallExtra, CallFailure
from crdtmesh.runtime.state import state_lineage
from crdtmesh.runtime.workflow import NO_DELAY
from crdtmesh.sdk import Context, action
from crdtmesh.sdk.actors.system import System
from crdtmesh.testing.cluster.world.clocks import MachineClock
from crdtmesh.wire import payloads
from simulations.clients.workload import SYSTEM
from simulations.runs.plan import RunPlan, TaskPlan, WorkloadPlan
from simulations.runs.run import Run
from simulations.tasks import late_actors
from simulations.tasks.actors import TALLY
from simulations.tasks.late_actors import ANNEX, FRONT, LEDGER, PRINTER, TILL
from simulations.tasks.stories import Story
from simulations.world.workloads import Workload

_Replies = list[Reply | CallFailure]

# Replaces a target's 1,024 ids, whose calls would take 15 s to simulate. It has no effect on compiled cores.
_WINDOW: Final = 32

_CART: Final = "late-cart"


class _Cart:
    @action
    def put(self, ctx: Context[Any], item: str) -> None:
        ctx.state["item"] = item

    @action
    def check_out(self, ctx: Context[Any]) -> Any:
        return ctx.pipe(ANNEX, "record", ctx.state.pop("item", "an empty cart"))


class _Shop(Workload):
    """Declares the actors, and makes requests at random nodes."""

    def __init__(self, run: Run, seed: int) -> None:
        self.has_annex = True
        self._rng = random.Random(seed)
        run.workloads.append(self)
        self.story = Story(run, TALLY)
        self._cluster = run.cluster

    def declare(self, system: System, node: str, *, rng: random.Random, clock: MachineClock) -> None:
        del node, rng, clock
        late_actors.declare(system)
        system.actor(_CART, unnamed=True, state=dict, ttl=5)(_Cart)
        if self.has_annex:
            late_actors.declare_annex(system)

    def call(self, actor: str, action: str, *arguments: object, kind: str = "", ids: str = "") -> _Replies:
        """Makes a call for each argument, and waits for the replies. `kind` is "durable", "job" or empty."""
        node = self._cluster.nodes[self._rng.choice(self._cluster.names)]
        calls, address = PendingCalls(node.engine), ActorAddress(SYSTEM, actor)
        if actor in (TILL, _CART):
            address = ActorAddress(SYSTEM, ids or actor.removeprefix("late-"), actor)
        replies: _Replies = []

        async def invoke(number: int, argument: object) -> None:
            metadata = {JOB_METADATA: str(argument)} if kind == "job" else {}
            if ids:
                metadata[OPERATION_METADATA] = f"{ids}-{number}"
            extra = CallExtra(metadata, None, scheduled_ms=NO_DELAY if kind else 0)
            type_url, payload = payloads.encode(argument)
            replies.append(
                await calls.invoke(address, action, type_url=type_url, payload=payload, timeout_ms=60_000, extra=extra)
            )

        for number, argument in enumerate(arguments):
            self._start(node.name, invoke(number, argument))
        self.story.wait_for(lambda: len(replies) == len(arguments), 60)
        return replies

    def dead_letters(self) -> list[DeadLetter]:
        return list(self._cluster.nodes[self._cluster.names[0]].engine.runtime.dead_letters)

    def retry_dead_letters(self) -> None:
        node = self._cluster.nodes[self._rng.choice(self._cluster.names)]
        calls = PendingCalls(node.engine)

        async def retry(name: str) -> None:
            await calls.request(node.engine.runtime.calls.retry, name)

        for letter in self.dead_letters():
            self._start(node.name, retry(id_of(letter.key)))

    def restart_a_node(self) -> None:
        name = self._rng.choice(self._cluster.names)
        self._cluster.crash(name, wipe=False)
        self.story.advance(self._rng.choice((1, 15)))
        self._cluster.restart(name)
        self.story.advance(12)

    def deploy(self, *, has_annex: bool) -> None:
        self.has_annex = has_annex
        for name in self._cluster.names:
            self._cluster.crash_host(name)
        self.story.advance(10)

    def verdict_on(self, actor: str, expected: list[str]) -> list[str]:
        (reply,) = self.call(actor, "names", None)
        names = reply if isinstance(reply, CallFailure) else payloads.decode(*reply)
        wrong = [] if names == sorted(expected) else [f"{actor} has applied {names} instead of {sorted(expected)}"]
        return [*self._cluster.breakages, *wrong, *[f"dead letter: {each.reason}" for each in self.dead_letters()]]

    def _start(self, node: str, request: Coroutine[Any, Any, None]) -> None:
        loop = self._cluster.nodes[node].loop
        loop.call_soon(lambda: loop.create_task(request))


@contextlib.contextmanager
def _open_shop(seed: int) -> Iterator[_Shop]:
    plan = RunPlan(seed=seed, nodes=3, faulty_ns=0, workload=WorkloadPlan(clients=0), tasks=TaskPlan(think_ns_mean=0))
    with contextlib.closing(Run(plan)) as run:
        yield _Shop(run, seed)


def work_is_retried_after_the_window(seed: int) -> list[str]:
    """Dead letters and postponed work, with nested calls and forwards, run again after an hour and a restart."""
    with _open_shop(seed) as shop:
        shop.call(PRINTER, "jam", True)
        names = ["sold"]
        shop.call(TILL, "sell", "sold", kind="durable")
        for kind in ("durable", "job"):
            shop.call(FRONT, "reserve", f"reserved-{kind}", f"postponed-{kind}", kind=kind)
            shop.call(FRONT, "pass_on", f"passed-{kind}", kind=kind)
            names += [f"reserved-{kind}", f"postponed-{kind}", f"passed-{kind}"]
        shop.story.advance(3)
        early = [] if len(shop.dead_letters()) == 5 else [f"{len(shop.dead_letters())} dead letters instead of 5"]
        shop.restart_a_node()
        shop.story.expire_operation_ids()
        for actor, name in ((FRONT, "reserve"), (FRONT, "pass_on"), (TILL, "sell")):
            shop.call(actor, name, *[""] * 10, kind="durable")
            shop.story.advance(2)
        shop.call(PRINTER, "jam", False)
        shop.retry_dead_letters()
        shop.story.advance(15)
        return early + shop.verdict_on(LEDGER, names)


def target_has_no_host(seed: int) -> list[str]:
    """A durable call and a job pipe to an actor whose hosts are away for longer than their attempts would last."""
    with _open_shop(seed) as shop:
        shop.deploy(has_annex=False)
        for kind in ("durable", "job"):
            shop.call(FRONT, "archive", kind, kind=kind)
        shop.story.advance(50)
        shop.deploy(has_annex=True)
        return shop.verdict_on(ANNEX, ["durable", "job"])


def instance_expires_while_its_pipe_waits(seed: int) -> list[str]:
    """A durable call empties a cart, which then expires because the target of the call's pipe has no host."""
    with _open_shop(seed) as shop:
        shop.deploy(has_annex=False)
        shop.call(_CART, "put", "milk")
        shop.call(_CART, "check_out", None, kind="durable")
        shop.story.advance(50)
        shop.deploy(has_annex=True)
        return shop.verdict_on(ANNEX, ["milk"])


def client_retries_at_a_busy_target(seed: int) -> list[str]:
    """A forward was applied, and other forwards have displaced its id. The client's retry must end as `unknown`."""
    with _open_shop(seed) as shop, mock.patch.object(state_lineage, "OPERATION_IDS_PER_KEY_MAX", _WINDOW):
        shop.call(PRINTER, "jam", True)
        shop.call(TILL, "sell", "sold", ids="first")
        shop.call(TILL, "sell", *[""] * _WINDOW, ids="other")
        shop.call(PRINTER, "jam", False)
        (reply,) = shop.call(TILL, "sell", "sold", ids="first")
        is_unknown = isinstance(reply, CallFailure) and reply.outcome is Outcome.UNKNOWN
        return shop.verdict_on(LEDGER, ["sold"]) + ([] if is_unknown else [f"the retry got {reply}"])

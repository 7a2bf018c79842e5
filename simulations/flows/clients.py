"""Clients that start workflows during faults, and the broadcasts that check every subscriber afterwards."""

import random
from collections.abc import Iterator
from typing import Final

from simulations.clients.history import History, Outcome
from simulations.clients.thinking import ThinkingClient
from simulations.flows.actors import CLERK, PAGE, RUNNER, fan
from simulations.flows.endpoint import ErrandEndpoint, Nodes
from simulations.flows.history import Errand, FlowHistory, Part, Way
from simulations.runs.plan import FlowPlan
from simulations.world.scheduler import MILLISECOND_NS, Scheduler

JOINS: Final = 0.15
TOLD: Final = 0.6
# The most nodes that broadcast after the heal. More would add nothing.
CALLED_MAX: Final = 3
LOOK_NS: Final = 50 * MILLISECOND_NS
# A lost message is not redelivered, so a new message is sent after this time.
AGAIN_NS: Final = 500 * MILLISECOND_NS


class ErrandClient(ThinkingClient):
    """A client that makes one errand (a call that starts a workflow) at a time."""

    def __init__(
        self,
        plan: FlowPlan,
        mesh: Nodes,
        *,
        rng: random.Random,
        scheduler: Scheduler,
        endpoint: ErrandEndpoint,
        book: FlowHistory,
    ) -> None:
        super().__init__(plan, mesh, rng=rng, scheduler=scheduler)
        self._plan = plan
        self._endpoint = endpoint
        self._book = book

    def _call(self) -> None:
        errand = self._draw()
        self._book.errands.append(errand)
        self._endpoint.submit(errand, self._think)

    def _draw(self) -> Errand:
        rng, plan = self._rng, self._plan
        number, now_ns = len(self._book.errands), self._scheduler.now_ns
        if plan.instances and rng.random() < JOINS:
            actor = fan(rng.randrange(plan.instances))
            return Errand(number=number, node=self._node, actor=actor, action=Part.JOIN, invoked_ns=now_ns)
        is_ring = rng.random() < plan.rings
        return Errand(
            number=number,
            node=self._node,
            actor=CLERK,
            effects=rng.randint(0, plan.effects_max),
            is_told=rng.random() < TOLD,
            way=Way.RING if is_ring else rng.choice((Way.NONE, Way.PIPE, Way.FORWARD)),
            fails=rng.random() < plan.failing,
            invoked_ns=now_ns,
        )


class ListenerCheck:
    """After the heal, a few nodes broadcast in turn, and every subscriber must receive each broadcast."""

    def __init__(
        self, mesh: Nodes, *, scheduler: Scheduler, endpoint: ErrandEndpoint, book: FlowHistory, history: History
    ) -> None:
        self._mesh = mesh
        self._scheduler = scheduler
        self._endpoint = endpoint
        self._book = book
        self._history = history
        self._heard: set[str] = set()
        self._joined: list[str] = []
        self._errand: Errand | None = None

    def begin(self) -> None:
        """Starts the check. It continues until the run ends, so that a node that starts late is called too."""
        self._look()

    def missing(self) -> list[str]:
        """Returns a message that names the nodes whose broadcast has not reached every subscriber."""
        waiting = [name for name in self._called() if name not in self._heard]
        deaf = [] if self._errand is None else list(self._deaf(self._errand))
        return [f"broadcasts from {waiting} were not heard yet, by {deaf}"] if waiting else []

    def _called(self) -> list[str]:
        return [name for name, node in self._mesh.nodes.items() if node.is_ready][-CALLED_MAX:]

    def _look(self) -> None:
        if (joined := self.joined()) != self._joined:  # a node has returned that was the only one to know an instance
            self._joined = joined
            self._heard.clear()
        errand = self._errand
        if errand is not None and errand.outcome is Outcome.OK and not any(self._deaf(errand)):
            self._heard.add(errand.node)
            self._errand = errand = None
        if errand is None or self._scheduler.now_ns - errand.invoked_ns > AGAIN_NS:
            waiting = [name for name in self._called() if name not in self._heard]
            self._errand = self._call(waiting[0]) if waiting else None
        self._scheduler.after(LOOK_NS, self._look)

    def _call(self, node: str) -> Errand:
        number, now_ns = len(self._book.errands), self._scheduler.now_ns
        errand = Errand(number=number, node=node, actor=CLERK, is_told=True, is_kept=False, invoked_ns=now_ns)
        self._book.errands.append(errand)
        self._endpoint.submit(errand, lambda _: None)
        return errand

    def _deaf(self, errand: Errand) -> Iterator[str]:
        """Yields the subscribers that have not received the errand's broadcast."""
        heard = {step.actor for step in reversed(self._book.steps) if step.errand == errand.number}
        yield from (name for name in (RUNNER.name, PAGE.name, *self.joined()) if name not in heard)
        for session in self._book.sessions:
            if session.closed_ns is None and not session.has_heard(errand.number):
                yield f"ear {session.ear}"

    def joined(self) -> list[str]:
        """Returns the subscribed instances: their first call was acknowledged, and its node is up and has its disk.

        While that node is down, no other node may know of them.
        """
        errands, now_ns = self._book.errands, self._scheduler.now_ns
        joins = (step for step in self._book.steps if step.part is Part.JOIN)
        known = (step for step in joins if errands[step.errand].outcome is Outcome.OK)
        there = (step for step in known if step.node in self._mesh.nodes)
        lasting = (step for step in there if not self._history.wipes_between(step.node, step.at_ns, now_ns))
        return list(dict.fromkeys(step.actor for step in lasting))

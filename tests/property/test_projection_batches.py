"""Events that overlap at a host leave the same state and effects as events that run one at a time.

A seed draws the histories of a few sources, the events that fail, and a schedule of the host's messages, queries and
takeovers by other nodes. An event fails a few times or always, in the handler or when the node gets its result.
"""

import random
from collections import Counter

import pytest

from tests.unit.crdtmesh.runtime.cluster import Cluster
from tests.unit.crdtmesh.runtime.durable.projections.projection_host import (
    RAISES,
    REFUSED,
    ProjectionHost,
    applied,
    emit,
)
from tests.unit.crdtmesh.runtime.durable.projections.projections_helpers import SALES, carts
from tests.unit.crdtmesh.runtime.mesh import ECHO, definition

ALWAYS = 1_000
SOURCES = "wxyz"


class Run:
    """One seed on three voters, with at most `window_max` turns at a host."""

    def __init__(self, seed, window_max):
        self.rng = rng = random.Random(seed)
        self.lengths = {source: rng.randint(1, 24) for source in SOURCES}
        events = [f"{source}{number}" for source, length in self.lengths.items() for number in range(length)]
        self.faults = {
            event: (rng.choice((RAISES, RAISES, REFUSED)), rng.choice((1, 2, ALWAYS)))
            for event in rng.sample(events, rng.randint(1, 4))
        }
        self.attempts = Counter()
        self.mesh = Cluster(carts(), window_max=window_max)
        self.sinks = [node.connect(definition(ECHO)) for node in self.mesh.nodes.values()]
        self.effects = set()
        self.hosts = {}
        self.overlap_max = 0

    def fate(self, event):
        self.attempts[event] += 1
        fate, failures = self.faults.get(event, ("", 0))
        return fate if self.attempts[event] <= failures else ""

    def connect(self, name):
        host = self.hosts[name] = ProjectionHost(self.mesh.nodes[name], chains=self.rng.random() < 0.75)
        host.fate, host.has_effects = self.fate, True

    def step(self, ms, most):
        self.mesh.advance(ms)
        for host in self.hosts.values():
            self.overlap_max = max(self.overlap_max, len(host.waiting()))
            host.run(self.rng.randint(1, most))
        for sink in self.sinks:
            while turns := sink.take():
                self.effects.update(turn.payload.decode() for turn in turns)
                sink.run()

    def take_over(self):
        """Another node starts the projection. The old host dies with its turns, or still runs for a while."""
        old = next(iter(self.hosts))
        self.connect(self.rng.choice([name for name in "abc" if name != old]))
        for _ in range(self.rng.choice((0, 0, 3))):
            self.step(1, 4)
        self.mesh.nodes[old].lose(self.hosts.pop(old).host)

    def expected(self):
        """Each source's events before its first that always fails."""
        expected = {}
        for source, length in self.lengths.items():
            events = [f"{source}{number}" for number in range(length)]
            stuck = [at for at, event in enumerate(events) if self.faults.get(event, ("", 0))[1] == ALWAYS]
            expected[source] = events[: min(stuck, default=length)]
        return expected

    def state(self):
        events = applied(self.mesh.nodes["a"])
        return {source: [event for event in events if event[0] == source] for source in SOURCES}

    def outcome(self):
        for source, length in self.lengths.items():
            emit(self.mesh.hosts["a"], source, length, self.mesh.deliver)
        self.connect("b")
        for _ in range(30):
            self.step(self.rng.choice((1, 1, 1, 500)), 6)
            if self.rng.random() < 0.2:
                self.mesh.nodes[next(iter(self.hosts))].call(SALES, "add")
            if self.rng.random() < 0.1:
                self.take_over()
        quiet_steps = 0
        while quiet_steps < 24:  # twelve seconds, which is longer than any pause before a retry
            before = self.state(), len(self.effects)
            self.step(500, 64)
            quiet_steps = quiet_steps + 1 if before == (self.state(), len(self.effects)) else 0
        return self.state(), self.effects


@pytest.mark.sampled(1)
@pytest.mark.parametrize("seed", range(12))
def test_overlapping_events_leave_the_same_state_and_effects_as_single_events(seed):
    overlapping, single = Run(seed, window_max=64), Run(seed, window_max=1)
    state, effects = overlapping.outcome()

    assert single.outcome() == (state, effects)
    assert overlapping.expected() == state
    assert {event for events in state.values() for event in events} == effects
    assert overlapping.overlap_max > 1

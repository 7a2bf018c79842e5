"""Byzantine peer: replays old messages, and sends garbage and messages with flipped bits.

It injects messages behind the session layer, under the name of a linked node. Peers are trusted, so a message with
flipped bits may be valid but false. Runs with such messages check only the invariants that hold for any input.
"""

import random
from collections import Counter, deque
from collections.abc import Callable
from typing import Final

from crdtmesh.links.frames import Channel
from simulations.runs.plan import HostilePlan

REMEMBERED: Final = 64
NOISE_BYTES_MAX: Final = 200

Receive = Callable[[str, Channel, bytes], None]
"""Receives a message: sender, channel, payload."""


class Hostile:
    """Injects hostile messages into the links of one run."""

    def __init__(self, plan: HostilePlan, *, rng: random.Random, counts: Counter[str]) -> None:
        self._plan = plan
        self._rng = rng
        self._counts = counts
        self._are_faults_stopped = False
        self._old: dict[str, deque[tuple[str, Channel, bytes]]] = {}

    def stop_faults(self) -> None:
        """Stops the injection."""
        self._are_faults_stopped = True

    def passed(self, name: str, peer: str, channel: Channel, payload: bytes, receive: Receive) -> None:
        """Called after a node received a message. May inject further messages."""
        if self._are_faults_stopped or channel not in (Channel.REPLICATION, Channel.REPAIR, Channel.BULK):
            return
        rng, plan = self._rng, self._plan
        old = self._old.setdefault(name, deque(maxlen=REMEMBERED))
        if old and rng.random() < plan.replay:
            self._counts["hostile_replayed"] += 1
            receive(*rng.choice(old))
        if rng.random() < plan.garbage:
            self._counts["hostile_garbage"] += 1
            noise = rng.randbytes(rng.randint(0, NOISE_BYTES_MAX))
            receive(peer, channel, noise if rng.random() < 0.5 else payload[: rng.randrange(max(1, len(payload)))])
        if rng.random() < plan.mutate:
            self._counts["hostile_mutated"] += 1
            receive(peer, channel, _mutated(payload, rng))
        old.append((peer, channel, payload))


def _mutated(payload: bytes, rng: random.Random) -> bytes:
    changed = bytearray(payload or b"\0")
    for _ in range(rng.randint(1, 4)):
        changed[rng.randrange(len(changed))] ^= 1 << rng.randrange(8)
    return bytes(changed)

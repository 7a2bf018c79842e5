"""Lag: how many of this node's applied events each peer lacks, and since when.

    here        north: 12, south: 7        events applied, by the run of a node that made them
    at a peer   north: 10, south: 7        it lacks 2, since this node first had more than 10 of north's

Peers are asked by a query of the gossip layer, which nodes of older releases leave without an answer; their lag is not
known. Peers are only asked while `status` or the metrics are read. A dead peer may have got all events that were here
until it was last heard, regardless of its answer long before. So its lag is then the least that it can be:

    asked at noon          at a peer   north: 10
    last heard at 1 pm     here        north: 50        it may have got them all
    now                    here        north: 53        it lacks at least 3
"""

from __future__ import annotations

import asyncio
import time
from collections import deque
from collections.abc import Awaitable, Callable, Collection, Mapping
from typing import Final, NamedTuple

import msgpack

QUERY: Final = "crdtmesh-applied"

# An answer has to fit a packet of 1,024 bytes. A run takes 4 bytes of its id and up to 9 of its number, so 64 fit; of
# more runs the rest is told as one number.
RUNS_MAX: Final = 64
ID_BYTES: Final = 4

ASK_INTERVAL_S: Final = 0.5
ANSWER_TIMEOUT_S: Final = 1.0

# With a look each second the last answer of a peer is two seconds old at most when the peer is lost. It stands then,
# though the peer got more after it.
ANSWER_LIFE_S: Final = 3.0

# Of an hour with a look each second. Beyond, a lag is "at least since then".
SAMPLES_MAX: Final = 3_600

Vector = Mapping[bytes, int]


class Lag(NamedTuple):
    """The events that a peer lacks: their number, and the age of the oldest in milliseconds."""

    events: int
    ms: int


class _Report(NamedTuple):
    at_s: float
    vector: Vector


class Lags:
    """The lags of all peers of one node.

    Args:
        applied: events applied here, by the replica id that made them.
        ask: sends a query to all members; gives the answers by member.
    """

    def __init__(
        self,
        applied: Callable[[], Vector],
        ask: Callable[[str, float], Awaitable[Mapping[str, bytes]]],
        *,
        clock_s: Callable[[], float] = time.monotonic,
    ) -> None:
        self._applied = applied
        self._ask = ask
        self._clock_s = clock_s
        self._reports: dict[str, _Report] = {}
        # The most that each peer had when its last link went down.
        self._last: dict[str, Vector] = {}
        self._samples: deque[tuple[float, Vector]] = deque(maxlen=SAMPLES_MAX)
        self._asking: asyncio.Task[None] | None = None
        self._asked_s = float("-inf")

    def answer(self) -> bytes:
        """This node's answer to the query of a peer."""
        packed: bytes = msgpack.packb(_short(self._applied()))
        return packed

    def of_peers(self, peers: Collection[str], dead: Collection[str] = ()) -> dict[str, Lag]:
        """Lags as far as they are known by now; peers are asked again meanwhile, for the next look.

        Args:
            peers: names of all.
            dead: those of them that can't be reached.
        """
        now_s = self._clock_s()
        if now_s >= self._asked_s + ASK_INTERVAL_S and (self._asking is None or self._asking.done()):
            self._asked_s = now_s
            self._asking = asyncio.get_running_loop().create_task(self._poll())
        self._reports = {name: told for name, told in self._reports.items() if name in peers}
        self._last = {name: had for name, had in self._last.items() if name in peers}
        known = {name: told.vector for name, told in self._reports.items()}
        known |= {name: had for name, had in self._last.items() if name in dead}
        return {name: self._lag(had, now_s) for name, had in known.items()}

    async def asked(self) -> dict[str, int]:
        """Asks all peers; how many events each one lacks, for those that answer now."""
        began_s = self._clock_s()
        await self._poll()
        told = {name: told for name, told in self._reports.items() if told.at_s >= began_s}
        return {name: self._lag(each.vector, began_s).events for name, each in told.items()}

    def lost(self, name: str, *, heard_s: float) -> None:
        """The link to a peer is down; it was last heard at this monotonic time."""
        told = self._reports.get(name, _Report(float("-inf"), {}))
        if told.at_s >= heard_s - ANSWER_LIFE_S:
            self._last[name] = told.vector
            return
        had = next((had for at_s, had in self._samples if at_s >= heard_s), None) or _short(self._applied())
        self._last[name] = {run: max(had.get(run, 0), told.vector.get(run, 0)) for run in {*had, *told.vector}}

    def close(self) -> None:
        """Asks no more."""
        if self._asking is not None:
            self._asking.cancel()

    async def _poll(self) -> None:
        # Taken before the question, so that events written meanwhile don't count as missing.
        here = _short(self._applied())
        asked_s = self._clock_s()
        self._samples.append((asked_s, here))
        for name, answer in (await self._ask(QUERY, ANSWER_TIMEOUT_S)).items():
            if (told := _read(answer)) is not None:
                self._reports[name] = _Report(asked_s, told)

    def _lag(self, told: Vector, now_s: float) -> Lag:
        if not self._samples:
            return Lag(0, 0)
        _, here = self._samples[-1]
        missing = _missing(here, told)
        if not missing:
            return Lag(0, 0)
        since_s = next(at_s for at_s, had in self._samples if _missing(had, told))
        return Lag(missing, round((now_s - since_s) * 1000))


def _missing(here: Vector, told: Vector) -> int:
    """The number of events that are here and not there."""
    if b"" in here or b"" in told:  # which runs are told apart may differ, so only the sums can be compared
        return max(0, sum(here.values()) - sum(told.values()))
    return sum(max(0, count - told.get(run, 0)) for run, count in here.items())


def _short(applied: Vector) -> dict[bytes, int]:
    """A vector that fits an answer: the runs with the most events by name, and the rest as one."""
    ranked = sorted(applied.items(), key=lambda item: (-item[1], item[0]))
    found = {run[:ID_BYTES]: count for run, count in ranked[:RUNS_MAX]}
    if rest := sum(count for _, count in ranked[RUNS_MAX:]):
        found[b""] = rest
    return found


def _read(answer: bytes) -> dict[bytes, int] | None:
    """The vector in a peer's answer; None if it is malformed."""
    try:
        told = msgpack.unpackb(answer, raw=True)
    except (ValueError, msgpack.UnpackException):
        return None
    if not isinstance(told, dict) or not all(type(run) is bytes and type(n) is int for run, n in told.items()):
        return None
    return told

"""Lag: how many of this node's applied replication events each peer lacks, and since when.

    here        north: 12, south: 7        applied events, by the run that created them
    at a peer   north: 10, south: 7        it lacks 2, since this node first had more than 10 from north

Peers are polled with a gossip query, and only while `status` or the metrics are read, or while a stopping node waits
for a peer to catch up.

The last response of a dead peer may be much older than the last contact with it. It may have received every event that
this node had at that contact, so its reported lag is a lower bound:

    polled at noon         at a peer   north: 10
    last contact at 1 pm   here        north: 50        it may have received all of them
    now                    here        north: 53        it lacks at least 3
"""

import asyncio
import time
from collections import deque
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from typing import Final, NamedTuple

import msgpack

from crdtmesh.crdts.core.dots import REPLICA_ID_BYTES

QUERY: Final = "crdtmesh-applied"

# A response has to fit a packet of 1,024 bytes. It has an event count for each run (one lifetime of a node's process).
# A run takes 4 bytes for its id and up to 9 for its count, so 64 runs fit. The counts of all further runs are sent as
# one sum.
RUNS_MAX: Final = 64
ID_BYTES: Final = 4

# A query names the sender's last runs, which are never part of that sum. Otherwise a peer's newer events would make up
# for the events that it lacks, and a departing node would take acknowledged writes with it.
_OWN_RUNS_MAX: Final = 8

# Marks the response of a node that is leaving. It has the count 0, so a node that takes it for a run is not misled.
_LEAVING: Final = b"!"

ASK_INTERVAL_S: Final = 0.5
ANSWER_TIMEOUT_S: Final = 1.0

# A response that is at most this old when the peer is lost is used as its final state, although the peer may have
# received more since. With one poll per second, the last response is at most two seconds old.
ANSWER_LIFE_S: Final = 3.0

# One hour of samples at one poll per second. The age of an older lag is reported as that of the oldest sample.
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
    """Tracks the lag of all peers of one node.

    Args:
        applied: returns the number of events applied here, by the replica id that created them. It may sum up all but
            the given ids under an empty id.
        ask: sends a query with a payload to all members, and returns the responses by member name.
        own_runs: returns the replica ids of this node, oldest first.

    Attributes:
        is_leaving: this node's responses say that it is leaving, so that no peer relies on its copy.
    """

    def __init__(
        self,
        applied: Callable[[Sequence[bytes]], Vector],
        ask: Callable[[str, bytes, float], Awaitable[Mapping[str, bytes]]],
        *,
        own_runs: Callable[[], Sequence[bytes]] = tuple,
        clock_s: Callable[[], float] = time.monotonic,
    ) -> None:
        self._applied = applied
        self._ask = ask
        self._own_runs = own_runs
        self._clock_s = clock_s
        self._reports: dict[str, _Report] = {}
        # An upper bound of what each peer had applied when its link last went down.
        self._last: dict[str, Vector] = {}
        self._samples: deque[tuple[float, Vector]] = deque(maxlen=SAMPLES_MAX)
        self._asking: asyncio.Task[None] | None = None
        self._asked_s = float("-inf")
        self.is_leaving = False

    def answer(self, payload: bytes = b"") -> bytes:
        """Returns this node's applied event counts, in response to a peer's lag query."""
        starts = range(0, len(payload), REPLICA_ID_BYTES)[:_OWN_RUNS_MAX]
        runs = [payload[start : start + REPLICA_ID_BYTES] for start in starts]
        vector = _short(self._applied(runs))
        packed: bytes = msgpack.packb({**vector, _LEAVING: 0} if self.is_leaving else vector)
        return packed

    def of_peers(self, peers: Collection[str], dead: Collection[str] = ()) -> dict[str, Lag]:
        """Returns the currently known lags, and starts a background poll for the next call.

        Args:
            peers: names of all peers.
            dead: the peers that are unreachable.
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
        """Polls all peers, and returns the number of missing events for each peer that responds."""
        began_s = self._clock_s()
        await self._poll()
        told = {name: told for name, told in self._reports.items() if told.at_s >= began_s}
        return {name: self._lag(each.vector, began_s).events for name, each in told.items()}

    def leaving(self) -> set[str]:
        """Returns the peers whose last response said that they are leaving."""
        return {name for name, report in self._reports.items() if _LEAVING in report.vector}

    def lost(self, name: str, *, heard_s: float) -> None:
        """Records that the link to a peer is down. `heard_s` is the monotonic time of the last contact."""
        told = self._reports.get(name, _Report(float("-inf"), {}))
        if told.at_s >= heard_s - ANSWER_LIFE_S:
            self._last[name] = told.vector
            return
        had = next((had for at_s, had in self._samples if at_s >= heard_s), None) or self._sample()
        self._last[name] = {run: max(had.get(run, 0), told.vector.get(run, 0)) for run in {*had, *told.vector}}

    def close(self) -> None:
        """Cancels a running poll."""
        if self._asking is not None:
            self._asking.cancel()

    def _last_runs(self) -> Sequence[bytes]:
        return self._own_runs()[-_OWN_RUNS_MAX:]

    def _sample(self) -> Vector:
        return _short(self._applied(self._last_runs()))

    async def _poll(self) -> None:
        # Sampled before the query, so that events written in the meantime don't count as missing.
        here = self._sample()
        asked_s = self._clock_s()
        self._samples.append((asked_s, here))
        for name, answer in (await self._ask(QUERY, b"".join(self._last_runs()), ANSWER_TIMEOUT_S)).items():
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
    """Returns the number of events that this node has applied and the peer has not.

    If a vector was shortened, this is a lower bound, because the unlisted runs can be compared only by their sum.
    """
    listed = [run for run in here if run and (run in told or b"" not in told)]
    surpluses = [here[run] - told.get(run, 0) for run in listed]
    rest = sum(here.values()) - sum(told.values()) - sum(surpluses)
    return sum(max(0, surplus) for surplus in [*surpluses, rest])


def _short(applied: Vector) -> dict[bytes, int]:
    """Shortens a version vector to fit a packet.

    Keeps the replicas with the most events, and sums up the rest under an empty id.
    """
    ranked = sorted(applied.items(), key=lambda item: (-item[1], item[0]))
    found = {run[:ID_BYTES]: count for run, count in ranked[:RUNS_MAX]}
    if rest := sum(count for _, count in ranked[RUNS_MAX:]):
        found[b""] = rest
    return found


def _read(answer: bytes) -> dict[bytes, int] | None:
    """Returns the version vector in a peer's response, or None if it is malformed."""
    try:
        told = msgpack.unpackb(answer, raw=True)
    except ValueError, msgpack.UnpackException:
        return None
    if not isinstance(told, dict) or not all(type(run) is bytes and type(n) is int for run, n in told.items()):
        return None
    return told

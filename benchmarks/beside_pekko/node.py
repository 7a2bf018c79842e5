"""What the comparison needs of a node of either system, and of its client.

Times are read from the monotonic clock, which all processes of a Linux machine share.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, NamedTuple, Protocol

DURABLE: Final = "durable-"
"""The prefix of the keys that Pekko stores on disk."""

UNLIMITED: Final = 10**9


class Load(NamedTuple):
    """Increments that rotate over the counters `PREFIX0`, `PREFIX1` and so on, until either limit is reached."""

    prefix: str
    keys: int
    amount: int = 1
    in_flight: int = 64
    count_max: int = UNLIMITED
    duration_ms: int = UNLIMITED
    level: str = "local"

    def amount_for(self, number: int) -> int:
        """Returns the increment of a counter. It differs among counters, so that a check notices a mix-up of keys."""
        return self.amount + number % 7


class Outcome(NamedTuple):
    """The acknowledged increments of a load."""

    increments: int
    elapsed_ns: int
    median_ns: int


class Call(NamedTuple):
    """When a request was made, and when its reply arrived."""

    start_ns: int
    end_ns: int


class Sighting(NamedTuple):
    """A counter's value, and when a watch reported it."""

    value: int
    at_ns: int


class Node(Protocol):
    """One node. Reads are local."""

    @property
    def pid(self) -> int:
        """The running node's process id."""

    async def start(self, seed: Node | None) -> None:
        """Starts the node with the data that it has stored. It joins the seed, or else forms a cluster."""

    async def kill(self) -> None:
        """Ends the process with SIGKILL, if it runs."""

    async def discard(self) -> None:
        """Stops the node gracefully. Its next start has an empty data directory."""

    async def members(self) -> int:
        """Returns the number of reachable full members, including this node."""

    async def apply(self, load: Load) -> Outcome:
        """Applies a load."""

    async def read(self, keys: Sequence[str]) -> list[int]:
        """Returns the values of counters, with 0 for a missing counter."""

    async def read_all(self, prefix: str, count: int) -> list[int]:
        """Returns the values of the first counters with a prefix, in the fastest way."""

    async def increment(self, key: str, level: str) -> Call:
        """Adds 1 to a counter."""

    async def watch(self, key: str) -> None:
        """Starts to watch a counter."""

    async def sightings(self) -> list[Sighting]:
        """Returns what the latest watch has reported so far."""

    async def fill_set(self, key: str, size: int) -> None:
        """Adds `element-0`, `element-1` and so on to a set."""

    async def add(self, key: str, element: str) -> Call:
        """Adds an element to a set."""

    async def elements(self, key: str) -> set[str]:
        """Returns the elements of a set."""

    async def collect_garbage(self) -> None:
        """Runs a full garbage collection, if the system lets a client do so."""

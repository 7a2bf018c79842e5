"""Awaitable wrappers for the replica's requests: quorum reads and writes, ballots, `state explain`, session tokens."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from typing import Final

from crdtmesh.engine.commit_tickets import Answer, CommitTickets, Ticket
from crdtmesh.replication.agreement.ballots import Ballot
from crdtmesh.replication.levels import MAJORITY, Level
from crdtmesh.replication.outputs import EntryKey, EventRun, Explanation, ReadAt
from crdtmesh.replication.replica import Replica
from crdtmesh.replication.update import Update

# The most attempts to compute a large update in a worker thread. A concurrent update of the same shard invalidates an
# attempt. If all attempts are invalidated, the update is computed on the event loop when it is applied.
_OFFLOAD_ATTEMPTS_MAX: Final = 4


class ReplicaRequests:
    """Lets asyncio tasks send requests to the replica and await the results; see `Engine.requests`.

    Args:
        tickets: matches the replica's results to the tasks that await them.
        wake: makes the engine process its pending inputs.
        offload: runs a function in the worker thread.
    """

    def __init__(
        self,
        replica: Replica,
        tickets: CommitTickets,
        *,
        wake: Callable[[], None],
        offload: Callable[[Callable[[], None]], asyncio.Future[None]],
        clock_ns: Callable[[], int],
        wall_ms: Callable[[], int],
    ) -> None:
        self._replica = replica
        self._tickets = tickets
        self._wake = wake
        self._offload = offload
        self._clock_ns = clock_ns
        self._wall_ms = wall_ms
        self._large_updates = asyncio.Lock()

    async def precompute(self, update: Update) -> None:
        """Precomputes a large update in the worker thread if possible, so that applying it does not block the loop.

        Updates are computed one at a time, because two updates of the same shard would invalidate each other.
        """
        for _ in range(_OFFLOAD_ATTEMPTS_MAX):
            async with self._large_updates:
                for row in self._replica.unmeasured(update):
                    await self._offload(row.work)
                    row.use()
                large = self._replica.begin_offloaded(update, wall_ms=self._wall_ms())
                if large is None:
                    return
                await self._offload(large.work)
                large.use()
                if update.precomputed is large:
                    return

    async def read_at(self, key: EntryKey, level: Level, *, timeout_ns: int) -> ReadAt:
        """Reads an entry at a level, repairing stale voters before it returns; see `Replica.read_at`.

        Raises:
            LimitExceeded: the key is not a valid entry name.
            CommitLost: this node's disk failed.
            LevelUnreached: too few voters responded in time. The read changed no value.
        """
        with self._tickets.asking() as ticket:
            self._replica.read_at(key, level=level, ticket=ticket, timeout_ns=timeout_ns, now_ns=self._clock_ns())
        read = await self._ticket(ticket)
        assert isinstance(read, ReadAt)
        return read

    async def confirm(self, key: EntryKey, ballot: Ballot, level: Level, *, timeout_ns: int) -> None:
        """Waits until enough voters have this node's state of an entry and have promised no ballot above `ballot`.

        Raises:
            CommitLost, LevelUnreached: as in `read_at`, or the ballot was preempted.
        """
        ticket, now_ns = self._tickets.new(), self._clock_ns()
        self._replica.acknowledge(
            ticket, key, None, level=level, timeout_ns=timeout_ns, now_ns=now_ns, ballots={key: ballot}
        )
        await self._ticket(ticket)

    async def prepare(self, key: EntryKey, *, timeout_ns: int) -> Ballot:
        """Gets a majority's promise for a new ballot, joins the voters' states, and returns the ballot.

        See `Replica.prepare`.

        Raises:
            CommitLost, LevelUnreached: as in `read_at`.
        """
        ticket = self._tickets.new()
        self._replica.prepare(key, ticket=ticket, timeout_ns=timeout_ns, now_ns=self._clock_ns())
        read = await self._ticket(ticket)
        assert isinstance(read, ReadAt)
        assert read.ballot is not None
        return read.ballot

    async def take_over(self, *, timeout_ns: int) -> None:
        """Fetches all events and Paxos promises of a majority, before a voter is removed; see `Replica.take_over`.

        Raises:
            CommitLost, LevelUnreached: as in `read_at`, or the voter list changed or another handoff began meanwhile.
        """
        ticket = self._tickets.new()
        self._replica.take_over(ticket, timeout_ns=timeout_ns, now_ns=self._clock_ns())
        await self._ticket(ticket)

    async def acknowledged(self, key: EntryKey, run: EventRun, ballot: Ballot, *, timeout_ns: int) -> None:
        """Waits until a majority has confirmed a write of this node under a ballot; see `Replica.acknowledge`.

        Raises:
            CommitLost, LevelUnreached: as in `read_at`, or the ballot was preempted.
        """
        ticket, now_ns = self._tickets.new(), self._clock_ns()
        self._replica.acknowledge(
            ticket, key, run, level=MAJORITY, timeout_ns=timeout_ns, now_ns=now_ns, ballots={key: ballot}
        )
        await self._ticket(ticket)

    async def read_range_at(self, system: str, prefix: str, level: Level, *, timeout_ns: int) -> None:
        """Joins the voters' states of all entries with a key prefix, as `read_at` does for one entry."""
        now_ns, new = self._clock_ns(), self._tickets.new
        tickets = self._replica.read_range_at(system, prefix, new, level=level, timeout_ns=timeout_ns, now_ns=now_ns)
        self._wake()
        await self._tickets.wait_for_all(tickets)

    async def confirm_applied(self, *, timeout_ns: int) -> None:
        """Waits until a majority of the voters has stored all events that are applied here; raises as `read_at`."""
        now_ns, new = self._clock_ns(), self._tickets.new
        tickets = self._replica.confirm_applied(new, level=MAJORITY, timeout_ns=timeout_ns, now_ns=now_ns)
        self._wake()
        await self._tickets.wait_for_all(tickets)

    async def explained(self, key: EntryKey) -> Explanation:
        """Returns this node's `crdtmesh state explain` report on an entry. A large entry is examined in a thread."""
        captured = self._replica.capture(key)
        if self._replica.options.is_large(captured.length):
            await self._offload(captured.work)
        else:
            captured.work()
        return captured.found

    async def explain_at(self, peer: str, key: EntryKey, *, timeout_ns: int) -> Explanation | None:
        """Returns a peer's `crdtmesh state explain` report on an entry, or None if it is unreachable or too slow.

        Raises:
            LimitExceeded: the key is not a valid entry name.
            CommitLost: this node's disk failed.
        """
        with self._tickets.asking() as ticket:
            self._replica.explain_at(peer, key, ticket=ticket, timeout_ns=timeout_ns, now_ns=self._clock_ns())
        found = await self._ticket(ticket)
        assert not isinstance(found, ReadAt)
        return found

    async def await_tokens(self, tokens: Sequence[bytes], *, timeout_ns: int) -> None:
        """Waits until this node has all updates that these session tokens name; see `Replica.await_token`.

        Raises:
            TokenInvalid: a token is not valid for this cluster.
            CommitLost: this node's disk failed.
            LevelUnreached: some of the updates did not arrive in time.
        """
        tickets, now_ns = [], self._clock_ns()
        with ExitStack() as stack:  # an invalid token discards the tickets of the tokens before it too
            for token in tokens:
                tickets.append(stack.enter_context(self._tickets.asking()))
                self._replica.await_token(token, ticket=tickets[-1], timeout_ns=timeout_ns, now_ns=now_ns)
        self._wake()
        await self._tickets.wait_for_all(tickets)

    async def _ticket(self, ticket: Ticket) -> Answer:
        """Wakes the engine and waits for the result of the request with this ticket."""
        self._wake()
        return await self._tickets.wait(ticket)

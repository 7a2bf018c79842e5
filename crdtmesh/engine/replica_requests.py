"""Questions of tasks to the replica, each awaited: the state at voters and peers, and changes to it there."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from typing import Final

from crdtmesh.engine.commit_tickets import Answer, CommitTickets, Ticket
from crdtmesh.replication.agreement.ballots import Ballot
from crdtmesh.replication.levels import MAJORITY, Level
from crdtmesh.replication.outputs import EntryKey, EventRun, Explanation, ReadAt
from crdtmesh.replication.replica import Replica
from crdtmesh.replication.update import Update

# Where other updates of the shard come in between every time, a long one is worked out in its turn after all.
_OFFLOAD_ATTEMPTS_MAX: Final = 4


class ReplicaRequests:
    """The questions that tasks ask the replica of an engine, and wait for; see `Engine.questions`.

    Args:
        replica: is asked.
        tickets: of the engine, which takes the answers.
        wake: asks for a turn of the engine.
        apart: has something done in a thread, while the loop goes on.
    """

    def __init__(
        self,
        replica: Replica,
        tickets: CommitTickets,
        *,
        wake: Callable[[], None],
        apart: Callable[[Callable[[], None]], asyncio.Future[None]],
        clock_ns: Callable[[], int],
        wall_ms: Callable[[], int],
    ) -> None:
        self._replica = replica
        self._tickets = tickets
        self._wake = wake
        self._apart = apart
        self._clock_ns = clock_ns
        self._wall_ms = wall_ms
        self._long_updates = asyncio.Lock()

    async def work_out(self, update: Update) -> None:
        """Has a long update worked out in a thread, if that can be, while the loop goes on.

        One after the other: two that change one shard would have to begin anew.
        """
        for _ in range(_OFFLOAD_ATTEMPTS_MAX):
            async with self._long_updates:
                for row in self._replica.unmeasured(update):
                    await self._apart(row.work)
                    row.use()
                long = self._replica.begin_long(update, wall_ms=self._wall_ms())
                if long is None:
                    return
                await self._apart(long.work)
                long.use()
                if update.worked_out is long:
                    return

    async def read_at(self, key: EntryKey, level: Level, *, timeout_ns: int) -> ReadAt:
        """Reads an entry as so many voters have it, and repairs it at them first; see `Replica.read_at`.

        Raises:
            LimitExceeded: no entry can have this name.
            CommitLost: this node's disk failed.
            LevelUnreached: too few voters answered in time; nothing was changed.
        """
        with self._tickets.asking() as ticket:
            self._replica.read_at(key, level=level, ticket=ticket, timeout_ns=timeout_ns, now_ns=self._clock_ns())
        read = await self._ticket(ticket)
        assert isinstance(read, ReadAt)
        return read

    async def confirm(self, key: EntryKey, ballot: Ballot, level: Level, *, timeout_ns: int) -> None:
        """Waits until so many voters have this node's state of an entry, and have promised no higher ballot.

        Raises:
            CommitLost, LevelUnreached: as `read_at`; or they have promised one.
        """
        ticket, now_ns = self._tickets.new(), self._clock_ns()
        self._replica.acknowledge(
            ticket, key, None, level=level, timeout_ns=timeout_ns, now_ns=now_ns, ballots={key: ballot}
        )
        await self._ticket(ticket)

    async def prepare(self, key: EntryKey, *, timeout_ns: int) -> Ballot:
        """Has a majority promise a ballot for an entry, and joins their states of it; see `Replica.prepare`.

        Raises:
            CommitLost, LevelUnreached: as `read_at`.
        """
        ticket = self._tickets.new()
        self._replica.prepare(key, ticket=ticket, timeout_ns=timeout_ns, now_ns=self._clock_ns())
        read = await self._ticket(ticket)
        assert isinstance(read, ReadAt)
        assert read.ballot is not None
        return read.ballot

    async def take_over(self, *, timeout_ns: int) -> None:
        """Waits until this node holds all events of a majority; see `Replica.take_over`.

        Raises:
            CommitLost, LevelUnreached: as `read_at`; or the voter list has changed meanwhile.
        """
        ticket = self._tickets.new()
        self._replica.take_over(ticket, timeout_ns=timeout_ns, now_ns=self._clock_ns())
        await self._ticket(ticket)

    async def acknowledged(self, key: EntryKey, run: EventRun, ballot: Ballot, *, timeout_ns: int) -> None:
        """Waits until a majority has confirmed a write of this node under a ballot; see `Replica.acknowledge`.

        Raises:
            CommitLost, LevelUnreached: as `read_at`; or they have promised a higher ballot.
        """
        ticket, now_ns = self._tickets.new(), self._clock_ns()
        self._replica.acknowledge(
            ticket, key, run, level=MAJORITY, timeout_ns=timeout_ns, now_ns=now_ns, ballots={key: ballot}
        )
        await self._ticket(ticket)

    async def read_range_at(self, system: str, prefix: str, level: Level, *, timeout_ns: int) -> None:
        """Joins the entries below a prefix with the states of so many voters, as `read_at` does for one entry."""
        now_ns, new = self._clock_ns(), self._tickets.new
        tickets = self._replica.read_range_at(system, prefix, new, level=level, timeout_ns=timeout_ns, now_ns=now_ns)
        self._wake()
        await self._tickets.wait_for_all(tickets)

    async def explained(self, key: EntryKey) -> Explanation:
        """All that is known here of an entry; a long one is worked out in a thread."""
        noted = self._replica.noted(key)
        if self._replica.options.is_long(noted.length):
            await self._apart(noted.work)
        else:
            noted.work()
        return noted.found

    async def explain_at(self, peer: str, key: EntryKey, *, timeout_ns: int) -> Explanation | None:
        """A peer's explanation of an entry; None when it has no link or does not answer in time.

        Raises:
            LimitExceeded: no entry can have this name.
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
            TokenInvalid: one is none of this cluster's.
            CommitLost: this node's disk failed.
            LevelUnreached: some of the updates did not come in time.
        """
        tickets, now_ns = [], self._clock_ns()
        for token in tokens:
            with self._tickets.asking() as ticket:
                self._replica.await_token(token, ticket=ticket, timeout_ns=timeout_ns, now_ns=now_ns)
            tickets.append(ticket)
        self._wake()
        await self._tickets.wait_for_all(tickets)

    async def _ticket(self, ticket: Ticket) -> Answer:
        """Waits for the event of a ticket of ours."""
        self._wake()
        return await self._tickets.wait(ticket)

"""Commit tickets: let asyncio tasks wait for the replica to commit to disk or to get responses from voters."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Hashable, Iterator, Sequence
from contextlib import contextmanager
from typing import TypeAlias

from crdtmesh.engine.ports import CommitLost, LevelUnreached
from crdtmesh.replication.outputs import Committed, Explanation, LevelTimeout, PeerExplained, ReadAt, TicketEvent

Ticket: TypeAlias = tuple[str, int]
Answer: TypeAlias = ReadAt | Explanation | None
"""The result of a request to the replica: a quorum read, a peer's report on an entry, or None if there is no data."""


class CommitTickets:
    """Lets asyncio tasks await the replica's results.

    A task passes a *ticket* (a unique id) with its request, and the replica later emits an event with that ticket. The
    runtime and the watches manage their own tickets.

    Args:
        absence_note: returns the text that names the missing voters in an error.
    """

    def __init__(self, absence_note: Callable[[], str] = str) -> None:
        self._absence_note = absence_note
        self._loop = asyncio.get_running_loop()
        self._last = 0
        self._waiting: dict[Hashable, asyncio.Future[Answer]] = {}

    @property
    def are_awaited(self) -> bool:
        """Whether any task waits for a result."""
        return bool(self._waiting)

    def new(self) -> Ticket:
        """Returns a new ticket: an id to pass with a request to the replica, and then to `wait`."""
        self._last += 1
        ticket = ("engine", self._last)
        self._waiting[ticket] = self._loop.create_future()
        return ticket

    @contextmanager
    def asking(self) -> Iterator[Ticket]:
        """Yields an id for a new request to the replica. If the block raises, no result will come, so it is dropped."""
        ticket = self.new()
        try:
            yield ticket
        except BaseException:
            del self._waiting[ticket]
            raise

    async def wait(self, ticket: Ticket) -> Answer:
        """Waits for the replica's result of the request with this ticket.

        Raises:
            CommitLost: this node's disk failed.
            LevelUnreached: too few voters responded in time.
        """
        try:
            return await self._waiting[ticket]
        finally:
            self._waiting.pop(ticket, None)

    async def wait_for_all(self, tickets: Sequence[Ticket]) -> None:
        """Waits until the replica has finished the requests with these tickets.

        Raises:
            CommitLost, LevelUnreached: as in `wait`. The first error is raised after all tickets have finished.
        """
        answers = await asyncio.gather(*map(self.wait, tickets), return_exceptions=True)
        for answer in answers:
            if isinstance(answer, BaseException):
                raise answer

    def take(self, event: TicketEvent | PeerExplained) -> bool:
        """Passes a request's result to the task that awaits it. Returns False if its ticket is not registered here."""
        future = self._waiting.get(event.ticket)
        if future is None:
            return False
        if future.done():
            return True
        if isinstance(event, ReadAt):
            future.set_result(event)
        elif isinstance(event, PeerExplained):
            future.set_result(event.explanation)
        elif isinstance(event, Committed):
            future.set_result(None)
        elif isinstance(event, LevelTimeout):
            note = self._absence_note()
            future.set_exception(LevelUnreached(event.acks, event.needed, is_preempted=event.is_preempted, note=note))
        else:
            future.set_exception(CommitLost(event.reason))
        return True

"""`State.AwaitLock`: a node queues the programs that wait for a lock, and acquires it for each of them in turn.

The node keeps their tickets in the lock's replicated queue (`common.lock_tickets`), so they are ordered with the
waiters of other nodes, and with SDKs that run the queue themselves. The next acquisition follows a release at once, so
that both share a commit and a round trip to the voters.

A request that may acquire the lock waits only briefly, because a client that froze meanwhile would hold the lock for a
whole ttl. Further back in the queue, a request waits for as long as it takes, and only learns that its turn is near.
"""

from __future__ import annotations

import asyncio
import bisect
import contextvars
import itertools
from collections.abc import Callable, Coroutine, Sequence
from typing import Any, Final, NamedTuple

from crdtmesh.common.lock_tickets import KEY_PREFIX, QUEUE_PREFIX, QUEUE_TTL_MS, is_ticket, next_ticket, skip_after_s
from crdtmesh.crdts.core import values
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.sets.set_aw import OR_SET
from crdtmesh.edge.grpc_api.calls.failures import Failed, done
from crdtmesh.edge.unary_calls import Reply
from crdtmesh.engine.engine import Engine
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.update import Update
from crdtmesh.runtime.errors import ErrorCode
from crdtmesh.runtime.messages import CallFailure, ReplyColumns

WAITERS_MAX: Final = 10_000
"""The limit of one lock's waiters at a node. Their tickets take about 600 kB, well below the limit of an entry."""

# The positions at which a turn is near. A waiter that moves up to them has two turns of time to ask for the lock.
_NEAR: Final = 3

Attempt = Callable[[], Coroutine[Any, Any, Reply | CallFailure]]
"""Starts the compare-and-set that acquires a lock. Its result is awaited for the reply."""


class _Waiter(NamedTuple):
    """One request. `turn` gets the running attempt, or None if the request ends without one."""

    holder: str
    attempt: Attempt | None
    context: contextvars.Context  # names the caller in the lock's change history
    turn: asyncio.Future[asyncio.Task[Reply | CallFailure] | None]

    def answer(self) -> None:
        if not self.turn.done():
            self.turn.set_result(None)


class LockQueues:
    """The queues of the locks for which programs wait at this node."""

    def __init__(self, engine: Engine) -> None:
        self.engine = engine
        self.by_lock: dict[EntryKey, LockQueue] = {}
        self._caller = engine.open_caller(self)
        self._calls = itertools.count(1)
        self._is_dismissed = False

    def of(self, lock: EntryKey) -> LockQueue:
        """Returns the queue of a lock, or raises `Failed` if it can take no further waiter."""
        if self._is_dismissed:
            raise Failed(ErrorCode.DRAINING, "the node is shutting down")
        queue = self.by_lock.get(lock) or self.by_lock.setdefault(lock, LockQueue(self, lock))
        if len(queue.waiters) >= WAITERS_MAX:
            raise Failed(ErrorCode.LIMIT_REACHED, f"{WAITERS_MAX} programs wait for this lock at this node, its limit")
        return queue

    def update(self, key: EntryKey, operation: str, tickets: Sequence[str]) -> None:
        """Adds or removes tickets, without waiting for the outcome."""
        operations = [Operation(operation, (ticket,)) for ticket in tickets]
        update = Update(key, operations, ttl_ms=QUEUE_TTL_MS, wants_value=False)
        self.engine.woken().update(self._caller, next(self._calls), update)

    def deliver_replies(self, columns: ReplyColumns) -> None:
        """Ignores the outcomes of `update`, because a failure affects only the order."""

    def dismiss(self) -> None:
        """Answers all waiters, so that they take their tickets to another node, and refuses further ones."""
        self._is_dismissed = True
        for queue in self.by_lock.values():
            for waiter in queue.waiters.values():
                waiter.answer()


class LockQueue:
    """One lock's queue. It exists until the lock has neither waiters at this node nor tickets.

    Attributes:
        waiters: the open requests, by ticket. A ticket outlives a request that is answered without the lock.
    """

    def __init__(self, queues: LockQueues, lock: EntryKey) -> None:
        self.waiters: dict[str, _Waiter] = {}
        self._queues = queues
        self._replica = queues.engine.replica
        self._loop = asyncio.get_running_loop()
        self._lock = lock
        self._key = EntryKey(lock.system, QUEUE_PREFIX + lock.key.removeprefix(KEY_PREFIX), OR_SET.name)
        self._version = 0  # of the set as last read
        self._elements: set[bytes] = set()  # its elements, encoded
        self._tickets: list[str] = []  # its tickets, sorted
        self._attempting = ""  # the ticket whose attempt is in flight
        # The first ticket if it has no request here, the time for which it has left the lock free, and since when the
        # lock is free now.
        self._idle_ticket = ""
        self._idle_s = 0.0
        self._free_since_s = 0.0
        self._skip_timer: asyncio.TimerHandle | None = None
        self._advancing: asyncio.Handle | None = None
        queues.engine.watches.callbacks.update(dict.fromkeys((lock, self._key), self._advance_soon))

    async def wait(self, holder: str, ticket: str, wait_s: float, attempt: Attempt | None) -> tuple[str, Reply | None]:
        """Waits for a turn, and makes the attempt. Without an attempt, waits only until the turn is near.

        Returns the waiter's ticket, which is empty once it holds the lock, and the reply to the attempt, if one was
        made. If this raises or is cancelled, the ticket is removed.
        """
        self._read()
        ticket = ticket or next_ticket(self._tickets, holder)
        waiter = self.waiters[ticket] = _Waiter(holder, attempt, contextvars.copy_context(), self._loop.create_future())
        timer = self._loop.call_later(wait_s, waiter.answer)
        has_left = True
        try:
            self.advance()
            if ticket != self._attempting and not self._has(ticket):  # an uncontended lock needs no ticket
                self._queues.update(self._key, "add", [ticket])
            attempted = await waiter.turn
            reply = None if attempted is None else done(await attempted)
            has_left = reply is not None and self._is_held_by(holder)
            return "" if has_left else ticket, reply
        finally:
            timer.cancel()
            if self.waiters.get(ticket) is waiter:  # else the client has reconnected and sent a newer request
                del self.waiters[ticket]
                if has_left and self._has(ticket):
                    self._queues.update(self._key, "remove", [ticket])
                self._advance_soon()

    def withdraw(self, holder: object) -> None:
        """Ends the requests of a program that releases the lock.

        A cancelled waiter's release may overtake the cancellation. Its request would then hold the lock for a ttl.
        """
        for waiter in self.waiters.values():
            if waiter.holder == holder:
                waiter.answer()

    def advance(self) -> None:
        """Starts the first waiter's attempt if the lock is free, and answers the waiters whose turn is near."""
        self._read()
        first = min(self.waiters, default="")
        ahead = self._tickets[: bisect.bisect_left(self._tickets, first) if first else 1]
        is_free = not self._attempting and self._replica.read(self._lock) is None
        if first and is_free and not ahead:
            self._attempt(first)
        # Removing the ticket now lets it share the attempt's commit. Any earlier, and the next waiter would try too.
        waiter = self.waiters.get(self._attempting)
        if waiter is not None and self._has(self._attempting) and self._is_held_by(waiter.holder):
            self._queues.update(self._key, "remove", [self._attempting])
        for ticket in (first, *self._tickets[:_NEAR]) if len(ahead) < _NEAR else ():
            if (waiter := self.waiters.get(ticket)) is not None and waiter.attempt is None:
                waiter.answer()
        self._time_idle_ticket(ahead, is_free=is_free)

    def _attempt(self, ticket: str) -> None:
        waiter = self.waiters[ticket]
        if waiter.attempt is not None and not waiter.turn.done():
            task = self._loop.create_task(waiter.context.run(waiter.attempt))
            task.add_done_callback(self._attempt_ended)
            self._attempting = ticket
            waiter.turn.set_result(task)

    def _attempt_ended(self, _: object) -> None:
        self._attempting = ""
        self._advance_soon()

    def _advance_soon(self) -> None:
        self._advancing = self._advancing or self._loop.call_soon(self._advance_or_close)

    def _advance_or_close(self) -> None:
        self._advancing = None
        self.advance()
        if not (self.waiters or self._tickets or self._attempting):
            callbacks = self._queues.engine.watches.callbacks
            del self._queues.by_lock[self._lock], callbacks[self._lock], callbacks[self._key]

    def _time_idle_ticket(self, ahead: list[str], *, is_free: bool) -> None:
        now_s = self._loop.time()
        if self._skip_timer is not None:
            self._skip_timer.cancel()
            self._skip_timer = None
            self._idle_s += now_s - self._free_since_s
        if ahead[:1] != [self._idle_ticket]:
            self._idle_ticket = ahead[0] if ahead else ""
            self._idle_s = 0.0
        if ahead and is_free:
            self._free_since_s = now_s
            self._skip_timer = self._loop.call_later(skip_after_s(len(ahead)) - self._idle_s, self._skip, ahead)

    def _skip(self, ahead: list[str]) -> None:
        """Removes dead tickets. The waiters behind them may have frozen too, so each must ask again."""
        self._queues.update(self._key, "remove", ahead)
        self._idle_ticket = ""
        for waiter in self.waiters.values():
            if waiter.attempt is None:
                waiter.answer()

    def _read(self) -> None:
        """Updates `_tickets`. Only the changes are decoded, so that a long queue costs hardly more than a short one."""
        entry = self._replica.read(self._key)
        version = 0 if entry is None else entry.version
        if version == self._version:
            return
        self._version = version
        elements = set() if entry is None else set(entry.store.keys)
        for element in elements ^ self._elements:
            if not is_ticket(ticket := values.decode(element)):
                continue
            if element in elements:
                bisect.insort(self._tickets, ticket)
                continue
            self._tickets.remove(ticket)
            if ticket in self.waiters:
                self.waiters[ticket].answer()  # it was skipped or has expired; a live client adds it again
        self._elements = elements

    def _has(self, ticket: str) -> bool:
        entry = self._replica.read(self._key)
        return entry is not None and OR_SET.contains(entry.store, ticket)

    def _is_held_by(self, holder: str) -> bool:
        entry = self._replica.read(self._lock)
        return entry is not None and entry.value() == holder

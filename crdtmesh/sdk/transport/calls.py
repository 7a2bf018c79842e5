"""The client's actor calls: the queue, the calls in flight on the stream, and their batching.

If the stream breaks, a call that was already written fails with the outcome `unknown`, and an unwritten call is sent on
the next stream. A call is also resent if it was written after a call that the node rejected because it is shutting
down: after its first such rejection, a node accepts no more calls. A node whose store does not work *dismisses* its
clients and may resume at any time, so only the calls that it has rejected are resent.

This module does no I/O. The reader and writer in `node_stream` drive it.
"""

import asyncio
import concurrent.futures
import itertools
import math
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Final

from crdtmesh.common.repeats import MISSING_RESULT
from crdtmesh.observability import tracing
from crdtmesh.sdk.errors import (
    CallError,
    CallTimeout,
    ConnectionLost,
    NodeDraining,
    Outcome,
    StorageFailed,
    error_for,
)
from crdtmesh.sdk.transport.admission import Admission
from crdtmesh.sdk.transport.connect_failures import ClientUnusable
from crdtmesh.sdk.transport.refs import ActorRef
from crdtmesh.wire.columns import BATCH_ITEMS_MAX, NameBinder, fitting
from crdtmesh.wire.gen.crdtmesh.v1 import actors_pb2 as pb
from crdtmesh.wire.gen.crdtmesh.v1 import values_pb2
from crdtmesh.wire.gen.spawn.actors import actor_pb2
from crdtmesh.wire.payloads import PayloadError

GRACE_S: Final = 0.25
"""How long the client still waits for a reply after a call's deadline.

The node's own timeout reply is more useful than a local timeout, because it may say that the call was not applied.
"""

REPLIES_AT_ONCE: Final = 32
"""Replies that are delivered before the client yields to the event loop, so that their callers can send new calls."""

CALL_SIZE_BYTES_MAX: Final = 15 * 1024 * 1024
"""Largest payload and metadata of one call. A node accepts messages up to 16 MiB, and a larger message would end the
stream with all calls on it.
"""

NOTICE_ID: Final = 2**64 - 1
"""An id that no call has. A failure with this id asks the client to move to another node."""


class PendingCall:
    """One call, from `invoke` to its reply."""

    __slots__ = (
        "action",
        "actor",
        "caller",
        "deadline",
        "future",
        "id",
        "metadata",
        "payload",
        "sent_at",
        "size",
        "type_url",
    )

    def __init__(  # noqa: PLR0913 - by name
        self,
        actor: ActorRef,
        action: str,
        *,
        type_url: str,
        payload: bytes,
        size: int,
        deadline: float,
        metadata: Mapping[str, str] | None,
        caller: ActorRef | None,
        future: asyncio.Future[tuple[str, bytes]] | concurrent.futures.Future[tuple[str, bytes]],
    ) -> None:
        self.actor = actor
        self.action = action
        self.type_url = type_url
        self.payload = payload
        self.deadline = deadline
        self.metadata = metadata
        self.caller = caller
        self.future = future
        self.id = 0
        self.sent_at = 0.0
        self.size = size


class Calls:
    """The calls of one client.

    Args:
        in_flight_max: the limit on queued plus sent calls. At the limit, `room` waits.

    Attributes:
        dismissal: the message with which the node has dismissed this client, if it has another address to go to.
    """

    def __init__(self, *, in_flight_max: int) -> None:
        self.dismissal = ""
        self._admission = Admission(in_flight_max, self.__len__)
        self._ids = itertools.count(1)
        self._unsent: dict[int, PendingCall] = {}
        self._sent: dict[int, PendingCall] = {}
        self._cancelled: list[int] = []
        # If the node has rejected calls because it is shutting down: when the earliest of them was sent. The node
        # accepts no later call, so those can safely be resent to another node.
        self._refused_at = math.inf
        # Names are sent once per stream and then referred to by number. `_reply_urls` has the node's numbers for the
        # type URLs of replies, and `_names` assigns ours for actors, actions and type URLs.
        self._reply_urls: dict[int, str] = {0: ""}
        self._names = NameBinder()

    @property
    def has_work(self) -> bool:
        """Whether there is something to write."""
        return bool(self._unsent or self._cancelled)

    @property
    def has_room(self) -> bool:
        """Whether one more call may be added at once."""
        return self._admission.has_room

    @property
    def are_awaited(self) -> bool:
        """Whether any sent call still awaits its reply."""
        return bool(self._sent)

    def __len__(self) -> int:
        return len(self._unsent) + len(self._sent)

    def size_of(self, actor: ActorRef, action: str, payload: bytes, metadata: Mapping[str, str] | None) -> int:
        """Returns the approximate size of a call in a message, in bytes. Names that were sent before may not count.

        Raises:
            PayloadError: the call is too large or cannot be encoded. Sending it would fail all calls on the stream.
        """
        size = len(payload)
        if metadata or actor not in self._names.actors or action not in self._names.actions:
            texts = [*actor, action]
            for name, text in (metadata or {}).items():
                texts += (name, text)
            try:
                size += sum([len(str.encode(text)) for text in texts])
            except TypeError, UnicodeEncodeError:
                found = next(text for text in texts if not _can_travel(text))
                raise PayloadError(
                    f"names and metadata of a call: text expected, without surrogates, got {found!r:.64}"
                ) from None
        if size > CALL_SIZE_BYTES_MAX:
            raise PayloadError(f"a call of {size} bytes exceeds {CALL_SIZE_BYTES_MAX}; send less at a time")
        return size

    async def room(self, deadline: float) -> None:
        """Waits until another call may be added; see `Admission.room`."""
        await self._admission.room(deadline)

    def measure(self, batch: pb.ReplyBatch, now: float) -> None:
        """Records the round trip of the oldest call that a batch answers. Call it before `receive`."""
        if self._admission.waiters and batch.id and (call := self._sent.get(min(batch.id))) is not None:
            self._admission.measure(call.sent_at, now)

    def add(self, call: PendingCall) -> None:
        """Queues a call."""
        call.id = next(self._ids)
        self._unsent[call.id] = call

    def drop(self, call: PendingCall) -> None:
        """Removes a call whose caller stopped waiting. If it was sent, the next batch cancels it at the node."""
        if self._unsent.pop(call.id, None) is None and self._sent.pop(call.id, None) is not None:
            self._cancelled.append(call.id)
        self._admission.admit()

    def take_batch(self, now: float) -> pb.CallBatch:
        """Returns the next batch to write, and marks its calls as in flight.

        Args:
            now: the loop's time, in seconds.
        """
        calls = list(itertools.islice(self._unsent.values(), BATCH_ITEMS_MAX))
        del calls[fitting([call.size for call in calls]) :]
        for call in calls:
            del self._unsent[call.id]
            self._sent[call.id] = call
            call.sent_at = now
        names = self._names
        batch = pb.CallBatch(
            id=[call.id for call in calls],
            actor=names.actors.of_all([call.actor for call in calls]),
            action=names.actions.of_all([call.action for call in calls]),
            type_url=names.type_urls.of_all([call.type_url for call in calls]),
            payload=[call.payload for call in calls],
            timeout_ms=[max(1, int((call.deadline - now) * 1_000)) for call in calls],
            cancelled=self._cancelled or None,
            extras=[_extra(call) for call in calls if call.metadata or call.caller] or None,
            bindings=names.take_new() or None,  # last, because building the other fields assigns numbers to new names
        )
        self._cancelled = []
        return batch

    def receive(self, batch: pb.ReplyBatch, leave: Callable[[], bool]) -> Iterator[None]:
        """Delivers replies to their callers, and ignores replies to calls that are no longer in flight.

        Yields after each part of a large batch, so that those callers can send their next calls while the remaining
        replies are delivered.

        Args:
            batch: the replies from the node.
            leave: called if the node asks the client to move. Returns True if rejected calls should go to another node.
        """
        for binding in batch.bindings:
            self._reply_urls[binding.handle] = binding.type_url
        if batch.templates:
            self._name_templates(batch.templates)
        self._deliver_missing(batch.missing_results)
        count = len(batch.id)
        type_urls: Sequence[int] = batch.type_url or [0] * count
        contents: Sequence[bytes] = batch.payload or [b""] * count
        replies = zip(batch.id, type_urls, contents, strict=True)
        while part := list(itertools.islice(replies, REPLIES_AT_ONCE)):
            self._deliver(part)
            if len(part) == REPLIES_AT_ONCE:
                yield
        for failure in batch.failures:
            call = self._sent.pop(failure.id, None)
            code, outcome = error_code(failure.code), outcome_of(failure.outcome)
            error = error_for(code, failure.message, outcome, failure.refusal, failure.grpc_status)
            is_refused = is_refused_while_draining(error)
            if is_refused_for_store(error):
                if failure.id == NOTICE_ID and leave():
                    self.dismissal = failure.message or "the node has stepped aside"
                is_resent = bool(self.dismissal)
            else:
                is_resent = is_refused and leave()
            if call is None:
                continue  # the caller stopped waiting, or the failure refers to no particular call
            if is_refused:
                self._refused_at = min(self._refused_at, call.sent_at)
            if is_resent:
                self._unsent[call.id] = call
            else:
                self._fail(call, error)

    def _name_templates(self, templates: Mapping[int, str]) -> None:
        for number, template in templates.items():
            if (call := self._sent.get(number)) is not None:
                tracing.name_template(call.metadata, call.actor, call.action, template)

    def _deliver_missing(self, numbers: Sequence[int]) -> None:
        for number in numbers:
            call = self._sent.pop(number, None)
            if call is not None:
                self._admission.admit()
                if not call.future.done():
                    call.future.set_result((MISSING_RESULT, b""))

    def _deliver(self, replies: list[tuple[int, int, bytes]]) -> None:
        for number, type_url, payload in replies:
            call = self._sent.pop(number, None)
            if call is not None:
                self._admission.admit()
                if not call.future.done():
                    call.future.set_result((self._reply_urls[type_url], payload))

    def expire(self, now: float, absence: CallError | None) -> tuple[float | None, float | None]:
        """Fails the calls whose deadline has passed.

        Args:
            now: the loop's time, in seconds.
            absence: the error for unsent calls if there is no stream; None if there is a stream.

        Returns:
            The time of the next check (None if no call remains), and the time at which the oldest call that expired
                without a reply was sent (None if there is no such call).
        """
        silent_since: float | None = None
        for call in [call for call in self._unsent.values() if call.deadline <= now]:
            del self._unsent[call.id]
            error = absence or CallTimeout("the deadline passed before the call was sent", outcome="not_applied")
            self._fail(call, error)
        for call in [call for call in self._sent.values() if call.deadline + GRACE_S <= now]:
            del self._sent[call.id]
            self._cancelled.append(call.id)
            silent_since = call.sent_at if silent_since is None else min(silent_since, call.sent_at)
            self._fail(call, CallTimeout("the node did not answer in time", outcome="unknown"))
        deadlines = [call.deadline for call in self._unsent.values()]
        deadlines += [max(call.deadline + GRACE_S, now) for call in self._sent.values()]
        return min(deadlines, default=None), silent_since

    def stream_lost(self, reason: str) -> None:
        """Fails the calls in flight. Unsent calls, and calls that the node cannot have accepted, stay queued."""
        sent, self._sent = self._sent, {}
        for call in sent.values():
            if call.sent_at > self._refused_at:
                self._unsent[call.id] = call
            else:
                self._fail(call, ConnectionLost(reason, outcome="unknown"))
        self._refused_at = math.inf
        self.dismissal = ""
        self._cancelled.clear()
        self._reply_urls = {0: ""}
        self._names = NameBinder()

    def close(self) -> None:
        """Fails all remaining calls."""
        self.stream_lost("the client was closed with the call in flight")
        self.refuse(ClientUnusable("the client was closed before the call was sent", outcome="not_applied"))

    def refuse(self, error: CallError) -> None:
        """Fails all unsent calls with this error, including those that wait for the in-flight limit (`room`)."""
        self._admission.refuse(error)
        unsent, self._unsent = self._unsent, {}
        for call in unsent.values():
            self._fail(call, error)

    def _fail(self, call: PendingCall, error: CallError) -> None:
        self._admission.admit()
        if not call.future.done():
            call.future.set_exception(error)


def _extra(call: PendingCall) -> pb.CallExtra:
    extra = pb.CallExtra(id=call.id, metadata=call.metadata)
    if call.caller is not None:
        system, name, parent = call.caller
        extra.caller.CopyFrom(actor_pb2.ActorId(name=name, system=system, parent=parent))
    return extra


def _can_travel(text: object) -> bool:
    return isinstance(text, str) and text == text.encode(errors="replace").decode()


def is_refused_while_draining(error: CallError) -> bool:
    """Whether a node rejected the call because it is shutting down, so that another node may accept it."""
    return isinstance(error, NodeDraining) and error.outcome == "not_applied"


def is_refused_for_store(error: CallError) -> bool:
    """Whether a node rejected the call because it cannot store anything, so that another node may accept it."""
    return isinstance(error, StorageFailed) and error.outcome == "not_applied"


def error_code(number: int) -> str:
    """The name of an error code, in lower case; "unspecified" for one that this version doesn't know."""
    try:
        return values_pb2.ErrorCode.Name(number).removeprefix("ERROR_CODE_").lower()
    except ValueError:
        return "unspecified"


def outcome_of(number: int) -> Outcome:
    """Converts a wire outcome. Anything other than `NOT_APPLIED` becomes "unknown"."""
    return "not_applied" if number == values_pb2.NOT_APPLIED else "unknown"

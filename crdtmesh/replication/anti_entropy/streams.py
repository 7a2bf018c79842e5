"""Streams of repairs: the sessions with one peer, one after the other, and the chunks on their way to it."""

from collections import deque
from typing import Final, NamedTuple

from crdtmesh.replication import messages as wire
from crdtmesh.replication.anti_entropy.repair_session import RepairSession

ShardName = tuple[str, int]
"""A system, and the number of one of its shards."""


class _Sent(NamedTuple):
    """A chunk that was not acknowledged yet."""

    session: int
    chunk: int
    size_bytes: int
    asks: bool


class Stream:
    """The repairs for one peer.

    Attributes:
        sessions: those that have chunks left, by shard, in the order of their beginning.
        draft: the chunk that is being made; the next one follows when it is sent.
        progress_ns: when the peer last acknowledged a chunk, or the latest session began.
    """

    __slots__ = ("_in_flight", "_sent", "_unasked", "draft", "progress_ns", "sessions")

    def __init__(self, now_ns: int) -> None:
        self.sessions: Final[dict[ShardName, RepairSession]] = {}
        self.draft: wire.Repair | None = None
        self.progress_ns = now_ns
        self._sent: deque[_Sent] = deque()
        self._in_flight = 0
        self._unasked = 0

    def may_send(self, bytes_max: int) -> bool:
        """Whether there is a chunk to send, and room for it; always room when no answer is awaited."""
        if not self.sessions or self.draft is not None:
            return False
        return self._in_flight < bytes_max or not any(sent.asks for sent in self._sent)

    def begin(self, clock: int, bytes_max: int) -> tuple[RepairSession, wire.Repair, bytes | None]:
        """The next chunk with its session, and its body unless a thread is to make that; `end` counts it as sent."""
        session = next(iter(self.sessions.values()))
        more = len(self.sessions) > 1
        repair, body = session.draft(clock, may_wait=more and 4 * self._unasked >= bytes_max)
        self.draft = repair
        return session, repair, body

    def end(self, encoded: bytes | None) -> tuple[RepairSession, bytes]:
        """The session of the chunk that was made, and its body."""
        draft, self.draft = self.draft, None
        assert draft is not None
        name, session = next(iter(self.sessions.items()))
        body = session.written(draft, encoded)
        if session.is_done:
            del self.sessions[name]
        self._sent.append(_Sent(session.number, session.sent_chunks - 1, len(body), draft.wants_ack))
        self._in_flight += len(body)
        self._unasked = 0 if draft.wants_ack else self._unasked + len(body)
        return session, body

    def drop(self, name: ShardName) -> None:
        """Ends the session of a shard, and the chunk of it that is being made."""
        if name == next(iter(self.sessions), None):
            self.draft = None
        self.sessions.pop(name, None)

    def acknowledge(self, ack: wire.Ack) -> bool:
        """Notes that a chunk and all before it have arrived; False for one that is not awaited."""
        if not any(sent[:2] == ack for sent in self._sent):
            return False
        while True:
            sent = self._sent.popleft()
            self._in_flight -= sent.size_bytes
            if sent[:2] == ack:
                return True

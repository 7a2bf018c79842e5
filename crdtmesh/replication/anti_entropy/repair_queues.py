"""Flow control for anti-entropy: repairs a peer's shards one after another, and limits the bytes in flight."""

from collections import deque
from typing import Final, NamedTuple

from crdtmesh.replication import messages as wire
from crdtmesh.replication.anti_entropy.repair_session import RepairSession
from crdtmesh.replication.levels import MESH_SYSTEM

ShardName = tuple[str, int]
"""A system, and the number of one of its shards."""


class _Sent(NamedTuple):
    """An unacknowledged repair message. `asks` is True if it requested an ACK."""

    session: int
    chunk: int
    size_bytes: int
    asks: bool
    shard: ShardName


class RepairQueue:
    """The anti-entropy repairs for one peer: one session per shard, each sending its entries in chunks.

    Attributes:
        sessions: the sessions that have chunks left, by shard, oldest first.
        draft: the chunk that is being encoded. The next chunk starts only after it is sent.
        progress_ns: when the peer last acknowledged a chunk, a thread last finished encoding one, or a session began.
    """

    __slots__ = ("_in_flight", "_sent", "_unasked", "draft", "progress_ns", "sessions")

    def __init__(self, now_ns: int) -> None:
        self.sessions: Final[dict[ShardName, RepairSession]] = {}
        self.draft: wire.Repair | None = None
        self.progress_ns = now_ns
        self._sent: deque[_Sent] = deque()
        self._in_flight = 0
        self._unasked = 0

    @property
    def current(self) -> RepairSession:
        """The session that sends the next chunk."""
        return next(iter(self.sessions.values()))

    def prefer_directory(self) -> None:
        """Moves the sessions of `_mesh` to the front, because the peer's requests may be waiting for them."""
        if self.draft is None:
            for name in [name for name in self.sessions if name[0] != MESH_SYSTEM]:
                self.sessions[name] = self.sessions.pop(name)

    def awaits(self, name: ShardName) -> bool:
        """Whether a chunk of this shard is unacknowledged."""
        return any(sent.shard == name for sent in self._sent)

    def may_send(self, bytes_max: int) -> bool:
        """Returns True if there is a chunk to send and the window allows it.

        The window limits the unacknowledged bytes. It is ignored if no chunk in flight asked for an ACK, because then
        no ACK would come to reopen it.
        """
        if not self.sessions or self.draft is not None:
            return False
        return self._in_flight < bytes_max or not any(sent.asks for sent in self._sent)

    def begin(self, clock: int, bytes_max: int) -> tuple[wire.Repair, bytes | None]:
        """Builds the next repair message. Returns the message and its encoded body.

        The body is None if a thread must encode it.
        """
        more = len(self.sessions) > 1
        repair, body = self.current.draft(clock, may_wait=more and 4 * self._unasked >= bytes_max)
        self.draft = repair
        return repair, body

    def end(self, encoded: bytes | None) -> tuple[RepairSession, bytes]:
        """Counts the message that `begin` built as in flight. Returns its session and the body to send."""
        draft, self.draft = self.draft, None
        assert draft is not None
        name, session = next(iter(self.sessions.items()))
        body = session.written(draft, encoded)
        if session.is_done:
            del self.sessions[name]
        size_bytes = max(len(body), session.bytes_for(session.chunk_work))
        self._sent.append(_Sent(session.number, session.sent_chunks - 1, size_bytes, draft.wants_ack, name))
        self._in_flight += size_bytes
        self._unasked = 0 if draft.wants_ack else self._unasked + size_bytes
        return session, body

    def drop(self, name: ShardName) -> None:
        """Ends the repair of a shard, and discards its message that is still being encoded, if any."""
        if name == next(iter(self.sessions), None):
            self.draft = None
        self.sessions.pop(name, None)

    def acknowledge(self, ack: wire.Ack) -> bool:
        """Records that a chunk and all earlier chunks have arrived. Returns False if the chunk is not in flight."""
        if not any(sent[:2] == ack for sent in self._sent):
            return False
        while True:
            sent = self._sent.popleft()
            self._in_flight -= sent.size_bytes
            if sent[:2] == ack:
                return True

"""Audit: compares the entries of replicas that have applied the same events, one shard per minute.

Equal sets of applied events (*applied sets*) do not prove equal data: a bug, a flipped bit or two different events with
the same dot can make the entries differ. Hashes of groups of entries (*buckets*) reveal such a difference. A mismatch
should never happen. If it does, it is counted and reported, and each side recovers the parts that it has lost
(`lost_parts`):

    A                                                   B
    AUDIT  hashes of applied set and of buckets  ──►
                                                 ◄──    AUDIT  without the bucket hash, if only that hash differs
    OFFER  asks for an offer in return           ──►
                                                 ◄──    OFFER  after the transfer from A is applied
"""

import hashlib
import random
from collections import deque
from collections.abc import Callable, Iterable, Sequence
from typing import NamedTuple

from crdtmesh.common.entry_keys import key_text
from crdtmesh.crdts.core.dots import ReplicaTable
from crdtmesh.replication.fields import body_of
from crdtmesh.replication.options import DIGEST_BYTES, PEERS_MAX, ReplicationOptions
from crdtmesh.replication.state.entries.events import EntryName
from crdtmesh.replication.state.shards.fingerprints import pack_bucket_hashes
from crdtmesh.replication.state.shards.shard import Shard
from crdtmesh.replication.transfer import messages
from crdtmesh.replication.transfer.sender import HASHED_PER_STEP

Digest = Callable[[Shard], bytes]
"""A function that returns the hash of the set of events that a shard has applied."""


class Difference(NamedTuple):
    """A shard whose entries differ from a peer's, although both replicas have applied the same events.

    Attributes:
        peer, shard: what was compared.
        answer: the body of the AUDIT that reports the mismatch to the peer. Empty if the peer reported it, in which
            case this node must start a transfer of the shard.
    """

    peer: str
    shard: Shard
    answer: bytes


class Auditor:
    """Detects corrupt data by comparing hashes of a shard's entries with a peer that has applied the same events.

    Attributes:
        next_ns: when the next audit is due.
        count: number of comparisons that this node has made since its start.
        mismatches: number of these comparisons in which the entries differed. Should always be 0.
        restored: number of entries whose lost parts were restored from a peer.
    """

    def __init__(self, options: ReplicationOptions, digest: Digest, rng: random.Random, now_ns: int) -> None:
        self._options = options
        self._digest = digest
        self._rng = rng
        self._mine: tuple[str, Shard] | None = None
        # Pending audits from peers. Each peer sends one a minute; if they arrive too fast, the oldest are dropped.
        self._asked: deque[tuple[str, Shard, messages.Audit]] = deque(maxlen=PEERS_MAX)
        # Shards that differed from a peer's copy, by peer, system and shard number. Kept until they are compared again.
        self._unequal: dict[tuple[str, str, int], Shard] = {}
        self.count = self.mismatches = self.restored = 0
        self._restored = ""
        self.next_ns = now_ns + options.audit_interval_ns

    @property
    def is_preparing(self) -> bool:
        """Whether an audit is still hashing entries. Hashing runs in short steps, so the next step should run soon."""
        return self._mine is not None or bool(self._asked)

    def forget(self, peer: str) -> None:
        """Drops the mismatches with a peer whose link is down."""
        self._unequal = {name: shard for name, shard in self._unequal.items() if name[0] != peer}

    def on_audit(self, peer: str, shard: Shard, audit: messages.Audit) -> None:
        """Queues a peer's request to compare a shard's entries (AUDIT), for `found` to process.

        The message either carries the peer's hashes, or reports that this node's hashes did not match. A message with
        hashes is dropped if the two replicas have applied different events.
        """
        if not audit.sums or audit.applied == self._digest(shard):
            self._asked.append((peer, shard, audit))

    def tick(self, peers: Sequence[str], shards: Iterable[Shard], *, now_ns: int) -> list[tuple[str, Shard, bytes]]:
        """Starts an audit if one is due, and hashes the next few entries of its shard.

        Returns the peer, the shard and the AUDIT body to send once the shard is hashed. Until then the list is empty.
        """
        if now_ns >= self.next_ns:
            self.next_ns = now_ns + self._options.audit_interval_ns
            self._mine = self._choice(peers, list(shards))
        if self._mine is None:
            return []
        peer, shard = self._mine
        if not shard.fingerprints.hash_pending(HASHED_PER_STEP):
            return []
        self._mine = None
        return [(peer, shard, self._body(shard, buckets_digest(shard)))]

    def _choice(self, peers: Sequence[str], shards: Sequence[Shard]) -> tuple[str, Shard] | None:
        """Chooses a random peer and shard to compare. With probability 1/2 it rechecks an earlier mismatch, if any."""
        if not peers or not shards:
            return None
        if self._unequal and self._rng.getrandbits(1):
            name = next(iter(self._unequal))
            return name[0], self._unequal.pop(name)
        return self._rng.choice(peers), self._rng.choice(shards)

    def _body(self, shard: Shard, sums: bytes) -> bytes:
        return body_of(ReplicaTable(), messages.AUDIT.write, messages.Audit(shard.number, self._digest(shard), sums))

    def found(self) -> list[Difference]:
        """Processes the queued AUDITs. Returns the shards whose hashes differ, or that a peer reported as different.

        Stops early if a shard is still being hashed. Call it again then.
        """
        found: list[Difference] = []
        while self._asked:
            peer, shard, audit = self._asked[0]
            if not audit.sums:
                found.append(Difference(peer, shard, b""))
            elif audit.applied == self._digest(shard):
                if not shard.fingerprints.hash_pending(HASHED_PER_STEP):
                    break
                self.count += 1
                self._unequal.pop((peer, shard.system, shard.number), None)
                if audit.sums != buckets_digest(shard):
                    self.mismatches += 1
                    found.append(Difference(peer, shard, self._body(shard, b"")))
            # If the hashes of the applied events no longer match, an event arrived in the meantime. The comparison is
            # then dropped, because a difference would prove nothing.
            self._asked.popleft()
        for peer, shard, _ in found:
            if len(self._unequal) < PEERS_MAX:
                self._unequal[peer, shard.system, shard.number] = shard
        return found

    def record_restored(self, lost: Sequence[EntryName], system: str, peer: str) -> str:
        """Counts entries whose lost parts were restored from a peer, and returns the warning for the operator."""
        self.restored += len(lost)
        self._restored = (
            f"{len(lost)} entries of {system!r:.64}, {key_text(lost[0].key)} among them, had lost data here that "
            f"no update removed; the data was restored from {peer!r}. Check the memory and the disk of this machine"
        )
        return self._restored

    def warnings(self) -> list[str]:
        """Returns the current warnings for the operator."""
        found = [
            f"{peer!r} and this node differ in shard {number} of {system!r:.64}, though both have applied the same "
            "updates: each node restores what it has lost; report it with the output of crdtmesh state explain"
            for peer, system, number in self._unequal
        ]
        return found[:1] + ([self._restored] if self._restored else [])


def buckets_digest(shard: Shard) -> bytes:
    """Returns one hash of all entries of a shard. `shard.fingerprints` must be up to date."""
    return hashlib.blake2b(pack_bucket_hashes(shard.fingerprints.sums), digest_size=DIGEST_BYTES).digest()

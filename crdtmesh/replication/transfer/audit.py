"""Audit: compares the entries of replicas that applied the same events, one shard a minute.

Vectors can't show a bug, a flipped bit or one event with two contents; the sums of the entries do. A mismatch must
never happen. It is counted and reported, and each side gets the parts that it has lost (`lost_parts`):

    A                                       B
    AUDIT  hashes of E and of the sums  ──►
         ◄── AUDIT  E, and no sums          has the same E and other sums
    OFFER  and wants one back           ──►
         ◄── OFFER                          when it has taken over the shard of A

B does not offer first: A may run an earlier release, which would drop the parts that B has lost. Such a node takes the
answer for an audit of its own, and offers as well.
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
from crdtmesh.replication.state.events import EntryName
from crdtmesh.replication.state.fingerprints import pack_sums
from crdtmesh.replication.state.shard import Shard
from crdtmesh.replication.transfer import messages
from crdtmesh.replication.transfer.sender import SUMMED_PER_STEP

Digest = Callable[[Shard], bytes]
"""The hash of E of a shard."""


class Difference(NamedTuple):
    """A shard that is not equal to that of a peer, though both have applied the same events.

    Attributes:
        peer, shard: that were compared.
        answer: the body of an AUDIT that tells the peer; empty if the peer has told it, and is to be offered the shard.
    """

    peer: str
    shard: Shard
    answer: bytes


class Auditor:
    """Chooses a peer and a shard to compare, and answers the audits of peers.

    Attributes:
        next_ns: when the next audit is due.
        count: comparisons of shards that had applied the same events, since the start.
        mismatches: those of them whose entries differed; must be 0.
        restored: entries of which a part was lost here, and has come back.
    """

    def __init__(self, options: ReplicationOptions, digest: Digest, rng: random.Random, now_ns: int) -> None:
        self._options = options
        self._digest = digest
        self._rng = rng
        self._mine: tuple[str, Shard] | None = None
        # Peers ask once a minute each; when one asks more often, its earlier questions fall out.
        self._asked: deque[tuple[str, Shard, messages.Audit]] = deque(maxlen=PEERS_MAX)
        # Shards that were not equal to those of a peer, until they are compared again.
        self._unequal: dict[tuple[str, str, int], Shard] = {}
        self.count = self.mismatches = self.restored = 0
        self._restored = ""
        self.next_ns = now_ns + options.audit_interval_ns

    @property
    def is_preparing(self) -> bool:
        """Whether sums are being prepared, so that `tick` is wanted soon."""
        return self._mine is not None or bool(self._asked)

    def forget(self, peer: str) -> None:
        """The link to a peer is gone."""
        self._unequal = {name: shard for name, shard in self._unequal.items() if name[0] != peer}

    def on_audit(self, peer: str, shard: Shard, audit: messages.Audit) -> None:
        """A peer shows its sums, or says that they are not those that this replica has shown; `found` compares."""
        if not audit.sums or audit.applied == self._digest(shard):
            self._asked.append((peer, shard, audit))

    def tick(self, peers: Sequence[str], shards: Iterable[Shard], *, now_ns: int) -> list[tuple[str, Shard, bytes]]:
        """Begins an audit when one is due: the body of an AUDIT, with its peer and shard, when sums are ready."""
        if now_ns >= self.next_ns:
            self.next_ns = now_ns + self._options.audit_interval_ns
            self._mine = self._choice(peers, list(shards))
        if self._mine is None:
            return []
        peer, shard = self._mine
        if not shard.fingerprints.sum_up(SUMMED_PER_STEP):
            return []
        self._mine = None
        return [(peer, shard, self._body(shard, sums_digest(shard)))]

    def _choice(self, peers: Sequence[str], shards: Sequence[Shard]) -> tuple[str, Shard] | None:
        """The next peer and shard to audit: every second time a pair that was not equal, if there is one."""
        if not peers or not shards:
            return None
        if self._unequal and self._rng.getrandbits(1):
            name = next(iter(self._unequal))
            return name[0], self._unequal.pop(name)
        return self._rng.choice(peers), self._rng.choice(shards)

    def _body(self, shard: Shard, sums: bytes) -> bytes:
        return body_of(ReplicaTable(), messages.AUDIT.write, messages.Audit(shard.number, self._digest(shard), sums))

    def found(self) -> list[Difference]:
        """Compares the sums that peers have shown; the shards that are not equal."""
        found: list[Difference] = []
        while self._asked:
            peer, shard, audit = self._asked[0]
            if not audit.sums:
                found.append(Difference(peer, shard, b""))
            elif audit.applied == self._digest(shard):
                if not shard.fingerprints.sum_up(SUMMED_PER_STEP):
                    break
                self.count += 1
                self._unequal.pop((peer, shard.system, shard.number), None)
                if audit.sums != sums_digest(shard):
                    self.mismatches += 1
                    found.append(Difference(peer, shard, self._body(shard, b"")))
            # else an event was applied meanwhile, so nothing follows from a difference
            self._asked.popleft()
        for peer, shard, _ in found:
            if len(self._unequal) < PEERS_MAX:
                self._unequal[peer, shard.system, shard.number] = shard
        return found

    def came_back(self, lost: Sequence[EntryName], system: str, peer: str) -> str:
        """Counts entries whose lost parts have come back from a peer; the warning for an operator."""
        self.restored += len(lost)
        self._restored = (
            f"{len(lost)} entries of {system!r:.64}, {key_text(lost[0].key)} among them, had lost something here that "
            f"no update removed; {peer!r} had it, and it is back. See to the memory and the disk of this machine"
        )
        return self._restored

    def warnings(self) -> list[str]:
        """Warnings for an operator."""
        found = [
            f"{peer!r} and this node differ in shard {number} of {system!r:.64}, though both have applied the same "
            "updates: what one of them has lost comes back, unless it runs an earlier version; upgrade it then"
            for peer, system, number in self._unequal
        ]
        return found[:1] + ([self._restored] if self._restored else [])


def sums_digest(shard: Shard) -> bytes:
    """A hash of the sums of a shard, which are all prepared."""
    return hashlib.blake2b(pack_sums(shard.fingerprints.sums), digest_size=DIGEST_BYTES).digest()

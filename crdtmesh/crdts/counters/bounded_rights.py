"""The rows of a `BoundedCounter`, and the rights that follow from them. `counter_bounded` describes the format."""

import hashlib
from collections.abc import Collection
from functools import lru_cache
from typing import Final

from crdtmesh.crdts.core.dots import REPLICA_ID_BYTES

Transfers = tuple[tuple[bytes, int], ...]
Sums = tuple[bytes, int, int, Transfers]
"""One replica's totals: (replica id, created, spent, transfers). Each total only grows."""


SUM_MAX: Final = (1 << 47) - 1
"""Maximum total of one replica.

The totals of 65,535 replicas then add up to less than 2**63, so the counter's value fits in 64 bits.
"""

RECEIVERS_MAX: Final = 1_024
"""Maximum number of receivers of one replica's transfers.

At 25 bytes each, a replica's totals stay under 26 KiB, a tenth of a frame. Folding merges the transfers to the runs of
one node (`bounded_folding`).
"""


class Claims:
    """The heirs of reclaimed replicas, according to the rows of a store.

    Complexity: O(transfers) to build.

    Attributes:
        claimed: maps the pseudo id of each claim to the reclaimed replica.
        winners: the rank and the claimant of the winning claim on each reclaimed replica.
        losers: maps the holder of each losing claim to the holder of the account that it claimed.
    """

    __slots__ = ("_heirs", "claimed", "losers", "winners")

    def __init__(self, rows: Collection[Sums]) -> None:
        receivers = {receiver for row in rows for receiver, _ in row[3]}
        # Most counters have no transfers, and then no claims.
        named = sorted(receivers.union([row[0] for row in rows])) if receivers else []
        self.claimed = {claim: gone for gone in named for claim in (claim_on(gone),) if claim in receivers}
        self.winners: dict[bytes, tuple[int, bytes]] = {}
        lost: list[tuple[bytes, bytes]] = []
        for claimant, _, _, transfers in rows if self.claimed else ():
            for receiver, rank in transfers:
                if receiver in self.claimed:
                    gone = self.claimed[receiver]
                    if gone in self.winners:
                        _, loser = min(self.winners[gone], (rank, claimant))
                        lost.append((loser, gone))
                    self.winners[gone] = max(self.winners.get(gone, (0, b"")), (rank, claimant))
        self._heirs = {gone: heir for gone, (_, heir) in self.winners.items()}
        for gone in self.claimed.values():
            self._shorten(gone)
        self.losers: dict[bytes, bytes] = {}
        for loser, gone in sorted(lost):
            if self.holder(loser) != self.holder(gone):
                self.losers[self.holder(loser)] = self.holder(gone)

    def _shorten(self, gone: bytes) -> None:
        """Points every replica in the chain of heirs from `gone` at the last heir (path compression)."""
        line = {gone: None}
        last = gone
        while (heir := self._heirs.get(last)) is not None and heir not in line:
            line[heir] = None
            last = heir
        if heir is not None:
            # The replicas reclaimed each other's rights in a cycle. The smallest id in the cycle gets all rights, so
            # the result does not depend on where the chain started.
            circle = list(line)
            last = min(circle[circle.index(heir) :])
            del self._heirs[last]
        for each in line:
            if each != last:
                self._heirs[each] = last

    def is_claim(self, receiver: bytes) -> bool:
        """Returns whether a transfer's receiver is the pseudo id of a claim instead of a real replica."""
        return receiver in self.claimed

    def holder(self, replica_id: bytes) -> bytes:
        """Returns the replica that may spend this replica's rights: its heir if it has one, otherwise itself."""
        return self._heirs.get(replica_id, replica_id)

    def rank(self, gone: bytes) -> int:
        """The greatest rank of the claims on a replica; 0 without any."""
        return self.winners.get(gone, (0, b""))[0]


@lru_cache(maxsize=1_024)
def claim_on(gone: bytes) -> bytes:
    """Returns the pseudo id that encodes a claim on `gone`. The amount transferred to it is the claim's rank."""
    return hashlib.blake2b(gone, digest_size=REPLICA_ID_BYTES, person=b"reclaim").digest()


def balances(rows: Collection[Sums], claims: Claims) -> dict[bytes, int]:
    """Returns what these rows add to the rights of each holder."""
    rights: dict[bytes, int] = {}
    for replica_id, created, spent, transfers in rows:
        giver = claims.holder(replica_id)
        rights[giver] = rights.get(giver, 0) + created - spent
        for receiver, given in transfers:
            if not claims.is_claim(receiver):
                rights[giver] -= given
                heir = claims.holder(receiver)
                rights[heir] = rights.get(heir, 0) + given
    return rights


def assumed_debts(rights: dict[bytes, int], claims: Claims, winner: bytes) -> dict[bytes, int]:
    """Returns the debts of the replicas whose claims have lost to this one, as far as its rights cover them.

    They have spent or transferred rights that are now counted as the winner's.
    """
    left = rights.get(winner, 0)
    found: dict[bytes, int] = {}
    for loser, holder in claims.losers.items():
        debt = min(left, -rights.get(loser, 0))
        if holder == winner and debt > 0:
            found[loser] = debt
            left -= debt
    return found


def spendable(rights: dict[bytes, int], claims: Claims, replica_id: bytes) -> int:
    """Returns the rights of a replica that nobody has spent already under a losing claim."""
    own = rights.get(replica_id, 0)
    if not claims.losers or own <= 0 or all(rights.get(loser, 0) >= 0 for loser in claims.losers):
        return own
    # The winner may have passed the rights on before it knew of the debt, so the count limits every replica.
    count = max(0, sum(rights.values()))
    return min(count, own - sum(assumed_debts(rights, claims, replica_id).values()))


def has_same_claims(before: Sums, after: Sums, claims: Claims) -> bool:
    """Returns whether `claims` stay valid if a row is replaced, because only its amounts differ."""
    if len(before[3]) != len(after[3]):
        return False
    for (receiver, given), (new_receiver, new_given) in zip(before[3], after[3], strict=True):
        if receiver != new_receiver or (given != new_given and claims.is_claim(receiver)):
            return False
    return True

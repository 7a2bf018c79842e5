"""Folds the rows of ended runs in a `BoundedCounter`. It changes neither the value nor anyone's rights.

A run folds a predecessor only if it has reclaimed that run's rights, or if none are left. It adds the predecessor's
row to its own. Other rows may still name the predecessor as a receiver, so the heir keeps an *alias* for it: a claim
that no `reclaim` outranks, and a transfer of 1 to the predecessor, by which readers recognise the claim.

A giver merges its transfers to a row's aliases into the *anchor*, the alias that the heirs keep permanently. The heir
then drops the other aliases:

    giver: 3 to r1, 4 to r2      r3 folds r1 and r2, with the anchor r1 and the alias r2
    giver: 7 to r1               r3 drops the alias r2

The giver must not merge them into r3. By then r4 may have folded r3 without an alias, and the 7 would seem unspent.

A node has one anchor, in a row that is too recent to fold in most runs. The runs that have received transfers wait for
that row, because their aliases could never be merged in any other. A node that has inherited further anchors waits for
the first of their rows, because there may be no start at which all of them are old enough.
"""

from collections.abc import Collection, Iterator
from typing import Final

from crdtmesh.crdts.counters.bounded_rights import RECEIVERS_MAX, SUM_MAX, Claims, Sums, balances, claim_on

_ANCHOR_RANK: Final = SUM_MAX
_ALIAS_RANK: Final = SUM_MAX - 1

# Folding does not grow a row beyond this many transfers, which leaves space for new receivers and claims.
_FOLDED_TRANSFERS_MAX: Final = RECEIVERS_MAX - 128


def has_aliases(rows: Collection[Sums]) -> bool:
    """Returns whether a row has an alias besides its anchor, so that transfers or aliases may be left to merge."""
    for _, _, _, transfers in rows:
        for _, amount in transfers:
            if amount == _ALIAS_RANK:
                return True
    return False


def fold_rows(
    own: Sums, others: Collection[Sums], predecessors: frozenset[bytes], recent: frozenset[bytes] = frozenset()
) -> tuple[Sums, set[bytes]]:
    """Returns a replica's row after folding, and the ids whose rows it includes.

    If the row would come near a limit, only a batch of the predecessors is folded, so that folding never makes an
    update fail. Later updates fold the rest, once the givers have merged their transfers to this batch.

    Args:
        predecessors, recent: see `Predecessors`.
    """
    own_id = own[0]
    rows = [own, *others]
    claims = Claims(rows)
    if claims.holder(own_id) != own_id:
        return own, set()
    foldable = _foldable_runs(own_id, rows, claims, predecessors)
    anchored = {heir for rank, heir in claims.winners.values() if rank == _ANCHOR_RANK}
    if not anchored.isdisjoint(recent) and anchored.isdisjoint([own_id, *foldable]):
        foldable = _without_receivers(foldable, rows, claims)
    for batch in _batches(foldable, claims):
        merged = _merged_ids(own_id, batch, claims)
        row = _merged_row(own, others, claims, merged, predecessors | recent)
        if _fits(row, own):
            return row, merged.intersection([each[0] for each in others])
    return own, set()


def _foldable_runs(own_id: bytes, rows: list[Sums], claims: Claims, predecessors: frozenset[bytes]) -> list[bytes]:
    """Returns the predecessors whose rights this replica has reclaimed, or that have none left.

    Aliases are left out, because they are folded with the row that has them.
    """
    rights = balances(rows, claims)
    found: list[bytes] = []
    for run in sorted(predecessors.intersection([*rights, *claims.winners])):
        holder = claims.holder(run)
        is_free = holder == own_id or (holder in predecessors and not rights.get(holder))
        if is_free and claims.rank(run) < _ALIAS_RANK:
            found.append(run)
    return found


def _without_receivers(runs: list[bytes], rows: list[Sums], claims: Claims) -> list[bytes]:
    """Returns the runs that can be folded without an alias for a transfer."""
    waiting = {receiver for giver in rows for receiver, _ in giver[3]}.intersection(runs)
    return [run for run in runs if run not in waiting and claims.holder(run) not in waiting]


def _batches(runs: list[bytes], claims: Claims) -> Iterator[list[bytes]]:
    """Yields all runs, then half of them, and so on until none is left."""
    yield runs
    # A row with an anchor comes first, because givers need the anchor to merge transfers. The rest follows the chain of
    # claims, because each gap in it costs an alias and a claim.
    anchored = {heir for rank, heir in claims.winners.values() if rank == _ANCHOR_RANK}
    depths = _claim_depths(claims)
    batch = sorted(runs, key=lambda run: (run not in anchored, depths.get(run, 0)))
    while batch:
        batch = batch[: len(batch) // 2]
        yield batch


def _claim_depths(claims: Claims) -> dict[bytes, int]:
    """Returns the number of claims between each reclaimed replica and the holder of its rights."""
    claimed_by: dict[bytes, list[bytes]] = {}
    for gone, (_, heir) in claims.winners.items():
        claimed_by.setdefault(heir, []).append(gone)
    depths = {heir: 0 for heir in claimed_by if heir not in claims.winners}
    pending = list(depths)
    while pending:
        heir = pending.pop()
        for gone in claimed_by.get(heir, []):
            depths[gone] = depths[heir] + 1
            pending.append(gone)
    return depths


def _merged_ids(own_id: bytes, batch: list[bytes], claims: Claims) -> set[bytes]:
    """Returns the ids that the folded row stands for: its own, the batch with its holders, and their aliases."""
    merged = {own_id, *batch, *[claims.holder(run) for run in batch]}
    return merged | {gone for gone, (rank, heir) in claims.winners.items() if rank >= _ALIAS_RANK and heir in merged}


def _merged_row(
    own: Sums, others: Collection[Sums], claims: Claims, merged: set[bytes], predecessors: frozenset[bytes]
) -> Sums:
    """Returns the row that replaces the rows of the merged ids."""
    own_id = own[0]
    rows = [own, *[row for row in others if row[0] in merged]]
    transfers = _merged_transfers(rows, claims, merged)
    named = {receiver for row in others if row[0] not in merged for receiver, _ in row[3]}
    transfers.update(_aliases(merged - {own_id}, named, claims, predecessors))
    created = sum([row[1] for row in rows])
    spent = sum([row[2] for row in rows])
    return own_id, created, spent, tuple(sorted(transfers.items()))


def _fits(folded: Sums, before: Sums) -> bool:
    """Returns whether a folded row counts something, and leaves enough space for further updates."""
    _, created, spent, transfers = folded
    given = sum([amount for _, amount in transfers if amount < _ALIAS_RANK])
    has_space = len(transfers) <= max(_FOLDED_TRANSFERS_MAX, len(before[3]))
    return has_space and 0 < max(created, spent, given) <= SUM_MAX // 2


def _merged_transfers(rows: list[Sums], claims: Claims, merged: set[bytes]) -> dict[bytes, int]:
    """Adds up the transfers of rows to other replicas, and carries over their winning claims on other replicas."""
    anchors = {heir: gone for gone, (rank, heir) in sorted(claims.winners.items()) if rank == _ANCHOR_RANK}
    found: dict[bytes, int] = {}
    for giver, _, _, transfers in rows:
        for receiver, amount in transfers:
            gone = claims.claimed.get(receiver)
            if gone is None and receiver not in merged:
                rank, heir = claims.winners.get(receiver, (0, b""))
                target = anchors.get(heir, receiver) if rank >= _ALIAS_RANK else receiver
                found[target] = found.get(target, 0) + amount
            elif gone is not None and gone not in merged and claims.winners[gone] == (amount, giver):
                # The claimant's id breaks ties, so a claim that changes its row needs a higher rank.
                found[receiver] = amount if giver == rows[0][0] else amount + 1
    return found


def _aliases(folded: set[bytes], named: set[bytes], claims: Claims, predecessors: frozenset[bytes]) -> dict[bytes, int]:
    """Returns the transfers that encode the anchors, and the aliases of the folded ids that other rows still name."""
    needed = sorted([run for run in folded if run in named or claim_on(run) in named])
    anchors = [run for run in sorted(folded) if claims.rank(run) == _ANCHOR_RANK]
    # Anchors are permanent, so wait for that of a predecessor that cannot be folded yet.
    if not anchors and not any(rank == _ANCHOR_RANK and heir in predecessors for rank, heir in claims.winners.values()):
        anchors = needed[:1]
    found: dict[bytes, int] = {}
    for run in (*needed, *anchors):
        found[run] = 1
        found[claim_on(run)] = _ANCHOR_RANK if run in anchors else _ALIAS_RANK
    return found

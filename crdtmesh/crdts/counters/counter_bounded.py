"""BoundedCounter: an escrow counter that never goes below zero and needs no coordination to decrement.

State: DotFun from dot to the totals of the dot's replica: (replica id, created, spent, transfers). The transfers are
pairs of the receiver's replica id and a total, in ascending order. A replica writes its totals under a fresh dot and
supersedes only its own previous dot.
Join: that of DotFun. A replica's rights are created - spent + transfers received - transfers given.
Value: `{"rights": {replica id in hex: n}, "value": sum of created - sum of spent}`.

Conflicts: all concurrent operations take effect. `increment` creates rights at the local replica. `decrement` and
`transfer` consume local rights, and fail with `InsufficientRights`, without any effect, if there are too few. A replica
sees all of its own operations but may not yet see all transfers to it, so it can never spend more than exists. The sum
of all rights is the value. If a decrement arrives before the operations that it relies on, the value reads 0 instead of
a negative number.

Rights belong to a replica id, and a node gets a new id at each start. A node that stops gracefully transfers its rights
to a peer (`crdtmesh.node.rights.counter_rights`). If it crashes or has no peer, its rights are *stranded*: they are
part of the value, but nobody can spend them. The node's next run reclaims them (`crdtmesh.node.rights.own_rights`), or
a user who knows that the replica is permanently gone calls `reclaim` on another replica (`rights.stranded_rights`).
Other nodes never reclaim automatically, because an unreachable node may still be spending.

`reclaim` transfers the whole account, not an amount. All operations of the lost replica and all transfers to it,
including those that arrive later, are attributed to its *heir*, and transitively to that replica's heir. Each account
has one holder, so the rights still add up to the value. Of two concurrent claims, the same one wins everywhere (the
later in causal order, then the greater id). The other replica loses the rights when it receives the winning claim, and
owes the amount that it has already spent. The winner can use that amount only to pay the debt
(`docs/internals/design/crdts.md`).

A claim is encoded as a transfer to an unused id that is derived from the lost replica's id. The row format therefore
needs no field for claims: versions without `reclaim` read the same value, and allow nobody to spend more.

There is no reset, because removing one replica's totals would take away rights that others are spending. Removing the
key has that effect on concurrent operations: they survive with their replica's full earlier totals, and rights that
came from removed totals become debts that the holder must repay first. Remove the key only if nobody uses the counter.
A removal leaves only the dots in the context. Size: one entry for each replica id that ever updated the counter, with
one pair for each receiver, until later runs fold them (`bounded_folding`).

For a bound other than zero, the application adds an offset. Source: Balegas et al., SRDS 2015, "Extending eventually
consistent cloud databases for enforcing numeric invariants".
"""

from collections.abc import Mapping
from typing import ClassVar, Final, NamedTuple

from crdtmesh.crdts.core.base import Delta, Mutation, Predecessors, Touched
from crdtmesh.crdts.core.codec import Reader, Writer, require_ascending
from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.crdts.core.dot_funs import DotFunType, slots, written
from crdtmesh.crdts.core.dots import DOT_BITS, REPLICA_ID_BYTES, Dot
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.core.stores import read_dot_fun
from crdtmesh.crdts.core.values import PlainValue
from crdtmesh.crdts.counters.bounded_folding import fold_rows, has_aliases
from crdtmesh.crdts.counters.bounded_rights import (
    RECEIVERS_MAX,
    SUM_MAX,
    Claims,
    Sums,
    Transfers,
    assumed_debts,
    balances,
    claim_on,
    has_same_claims,
    spendable,
)
from crdtmesh.crdts.counters.folding import absorb_totals, dots_of_replica, foldable, indexed
from crdtmesh.crdts.counters.totals import Totals
from crdtmesh.crdts.errors import CodecError, InsufficientRights, InvalidOperation, SoldOut, shorten

BoundedStore = dict[Dot, Sums]

# A row with this many receivers reuses them where it can. Folding normally keeps a row far smaller.
_REUSED_RECEIVERS_MIN: Final = 64


class BoundedCounter(DotFunType[Sums]):
    """A counter that never goes below zero, without coordination at the time of a decrement (escrow).

    Each replica holds *rights*: it creates them by incrementing and spends them by decrementing.

    ```
    A   increment(5), transfer(B, 2) ──┐      A holds 3, B holds 2, value 5
                                       ├─ sync
    A   decrement(3) ──────────────────┤      concurrent, both allowed
    B   decrement(2) ──────────────────┤
                                       ├─ sync
    A   decrement(1)  InsufficientRights      value 0, on both
    ```

    - `increment(amount=1)`: creates rights here
    - `decrement(amount=1)`: spends rights of this replica; `InsufficientRights` if it holds fewer, and nothing
      happens
    - `transfer(receiver, amount)`: transfers rights to another replica, named by its id in hex
    - `reclaim(gone)`: takes over all rights of a replica that is permanently gone, named by its id in hex

    Reads as `{"value": 5, "rights": {"<replica id>": 3, ...}}`. If a decrement arrives before the increment that it
    relies on, the value reads 0 instead of a negative number.

    **Restarts.** Rights belong to a replica id, and a node gets a new id at each start. A node that stops gracefully
    spreads its rights over the running voters. It keeps them if the voters that are off, itself included, could form a
    majority, so that any majority can sell after all nodes were stopped. `crdtmesh leave`, non-voters and nodes whose
    storage is lost with them do transfer. A node that kept its rights, or crashed, reclaims them after its restart,
    once a majority of the voters responds. An update or actor call that needs those rights waits for them,
    within its deadline and for at most five seconds after the node has joined. If a data directory was copied, at most
    one copy gets the rights, and neither does if both try at the same moment (`rights.claimed_elsewhere` in the log). A
    node that is the only voter cannot check this, so two copies of its directory that run separately both get the
    rights.

    **Restarts without a majority.** With the setting `disk_never_copied`, a node that finds no majority within three
    seconds reclaims its rights alone. If you then start a copy or a snapshot of its disk, stock is sold twice. Rights
    that came with a backup, and counters with a relaxed `durability`, still wait for a majority. With the setting
    `keep_stock`, a voter or non-voter keeps its rights at every stop, so that it has some to reclaim. Its peers cannot
    spend them while it is off. It still transfers them if it leaves, or if its storage is lost with it.

    Nodes [fetch and spread rights](../guides/state.md#selling-offline-without-overselling) automatically.

    **A node that never comes back** leaves its rights stranded: they count in the value, and nobody can spend them
    until you reclaim them. `crdtmesh state reclaim` does that in all counters, for members that were removed, replaced
    or restored. If the mesh has no record of a replica's node, as after an upgrade, it frees that replica's rights
    only while all members are upgraded and running. The operation `reclaim` frees one replica id in one counter, and
    checks nothing. **It is no remedy for a node that is offline or has restarted**: the unreachable holder may still be
    selling. After a machine was destroyed, find its replica id and free its rights:

    ```console
    $ crdtmesh state explain shop/stock
    $ crdtmesh state update shop/stock reclaim '"f781dc496cfbd7b97cdc97a313b98f3d"'
    $ crdtmesh state update shop/stock decrement 1
    ```

    **Reclaim** only the rights of a replica that is permanently gone, such as a node whose machine is lost. Do it on
    one node only, and only after that node has received all updates of the lost replica, which takes seconds. Then the
    count never falls below zero. Rights are not reclaimed after a timeout, because an unreachable node may still be
    spending them. `crdtmesh state explain` names the node of each replica id. If these conditions were not met:

    - If the replica was still running, or some of its updates were still in flight, the reclaiming node owes what the
      replica spent, and can spend again once increments have paid the debt. The replica itself cannot decrement until
      its node is restarted.
    - If two nodes reclaimed the same rights concurrently, all nodes choose the same winner. The other node owes what it
      spent before it learned of the conflict. The winner does not spend that amount again, and pays the debt with it.

    In both cases the count can fall below zero, and then reads 0, by at most the amount that was spent twice. `rights`
    shows a debt as a negative number.

    **Removal.** There is no reset, and a mesh refuses to delete the entry. With the library, remove the key only if
    nobody uses the counter. A decrement concurrent with the removal survives with its replica's whole earlier sums, and
    its holder may have to repay rights that came from a removed replica before it can spend again.
    """

    name: ClassVar[str] = "BoundedCounter"
    operations: ClassVar[Mapping[str, tuple[str, ...]]] = {
        "increment": ("amount=1",),
        "decrement": ("amount=1",),
        "transfer": ("receiver", "amount"),
        "reclaim": ("gone",),
    }
    removal: ClassVar[str] = ""

    def _write(self, store: BoundedStore, operation: Operation, mutation: Mutation) -> Delta[BoundedStore] | None:
        own_id = mutation.table.id_of(mutation.replica)
        other = _other(operation, own_id) if operation.name in {"transfer", "reclaim"} else b""
        amount = self._rank(store, own_id, other) if operation.name == "reclaim" else _amount(operation)
        is_claim = operation.name == "reclaim"
        if amount == 0 and not is_claim:
            return None
        own = dots_of_replica(store, mutation.replica)
        _, created, spent, transfers = store[max(own)] if own else (own_id, 0, 0, ())
        if operation.name == "increment":
            created += amount
        elif is_claim:
            transfers = _with(transfers, claim_on(other), amount) if amount else transfers
        else:
            self._require_rights(store, own_id, operation, amount, other)
            if other:
                transfers = _with_transfer(store, transfers, other, amount)
            else:
                spent += amount
        predecessors: Predecessors | None = getattr(mutation, "predecessors", None)
        ended: list[Dot] = []
        if predecessors is not None:
            row, ended = _folded(store, (own_id, created, spent, transfers), predecessors, is_new=is_claim)
            _, created, spent, transfers = row
        if amount == 0 and not ended:  # a repeated claim only folds
            return None
        if max(created, spent, *dict(transfers).values()) > SUM_MAX or len(transfers) > RECEIVERS_MAX:
            raise InvalidOperation(
                f"the sums of one replica must stay below 2**47 and its receivers within {RECEIVERS_MAX}; "
                f"{operation.name} on another node, or after a restart"
            )
        return written(mutation, (own_id, created, spent, transfers), own + ended)

    def _rank(self, store: BoundedStore, own_id: bytes, gone: bytes) -> int:
        """Returns a rank that makes a new claim win over all known claims, or 0 if this replica is already the heir."""
        claims = _claims(store)
        if claims.holder(gone) == own_id:
            return 0
        _require_present(claims, own_id)
        held = self.rights(store).get(gone, 0)
        if held == 0 and gone not in self.reusable_accounts(store, own_id):
            raise InvalidOperation(
                f"{self.name}.reclaim expected a replica that holds rights, {gone.hex()} holds {held}; value lists them"
            )
        return claims.rank(gone) + 1

    def _require_rights(
        self, store: BoundedStore, own_id: bytes, operation: Operation, amount: int, receiver: bytes
    ) -> None:
        if self.held(store, own_id) >= amount or self.debts_to_pay(store, own_id).get(receiver, 0) >= amount:
            return
        rights = self.rights(store)
        _require_present(_claims(store), own_id)
        if (count := sum(rights.values())) < amount:
            raise SoldOut(
                f"{self.name}.{operation.name} of {amount} exceeds the count of {max(0, count)}; increment first"
            )
        own = self.held(store, own_id)
        rights.pop(own_id, None)
        richest = max(rights, key=lambda replica_id: (rights[replica_id], replica_id))
        advice = (
            f"{richest.hex()} holds {rights[richest]}; have it transfer some to {own_id.hex()}. Nodes do so by "
            "themselves, and take back what their own earlier runs held once a majority answers: try again. If "
            "that node was removed, run crdtmesh state reclaim. For this counter alone, if it is gone permanently: "
            f"crdtmesh state update SYSTEM/KEY reclaim '\"{richest.hex()}\"'"
        )
        raise InsufficientRights(
            f"{self.name}.{operation.name} of {amount} expected as many rights at this replica, it has {own}; {advice}"
        )

    def rights(self, store: BoundedStore) -> dict[bytes, int]:
        """Maps each replica id to the rights that it holds according to this store, sorted by id.

        An amount is negative only if the store lacks operations that a decrement relied on, or if a replica continued
        to spend rights that were reclaimed.
        """
        if type(store) is not Totals:
            rows = slots(store).values()
            return dict(sorted(balances(rows, Claims(rows)).items()))
        summary = _summary(store)
        return _updated(summary.rights, store, summary.claims)

    def holder(self, store: BoundedStore, replica_id: bytes) -> bytes:
        """Returns the replica that has reclaimed the rights of this replica, or else that replica itself."""
        return _claims(store).holder(replica_id)

    def reusable_accounts(self, store: BoundedStore, replica_id: bytes) -> set[bytes]:
        """Returns the holders of the receivers in large rows that cannot credit this replica without growing.

        A node reclaims one of its earlier runs among them, even without rights, so that the giver can reuse a receiver.
        """
        large = [row for row in store.values() if len(row[3]) >= _REUSED_RECEIVERS_MIN]
        if not large:
            return set()
        claims = _claims(store)
        found: set[bytes] = set()
        for _, _, _, transfers in large:
            holders = {claims.holder(run) for run in _reusable_receivers(dict(transfers))}
            if replica_id not in holders:
                found |= holders
        return found

    def held(self, store: BoundedStore, replica_id: bytes) -> int:
        """Returns the rights that a replica may use. Unlike `rights`, it does not visit all rows of a large store."""
        if type(store) is not Totals:
            rows = slots(store).values()
            claims = Claims(rows)
            return spendable(balances(rows, claims), claims, replica_id)
        claims, rights, nonzero_rights = _summary(store)
        if claims.losers:
            return spendable(_updated(nonzero_rights, store, claims), claims, replica_id)
        held = rights.get(replica_id, 0)
        for before, after in store.changes():
            held += balances([after], claims).get(replica_id, 0) - balances([before], claims).get(replica_id, 0)
        return held

    def debts_to_pay(self, store: BoundedStore, replica_id: bytes) -> dict[bytes, int]:
        """Returns the amounts that a replica may only transfer to those whose claims have lost to it."""
        claims = _claims(store)
        return assumed_debts(self.rights(store), claims, replica_id) if claims.losers else {}

    def value(self, store: BoundedStore) -> dict[str, PlainValue]:
        """Returns the count and the rights of each replica. It does not visit the rows of a large store."""
        if type(store) is Totals:
            summary = _summary(store)
            rights = dict(sorted(_updated(summary.nonzero_rights, store, summary.claims).items()))
        else:
            rights = self.rights(store)
        return {
            "rights": {replica_id.hex(): held for replica_id, held in rights.items() if held},
            "value": max(0, sum(rights.values())),
        }

    def absorb(
        self, store: BoundedStore, context: CausalContext, delta: Delta[BoundedStore]
    ) -> tuple[BoundedStore, Touched]:
        """Joins a delta in place, in O(dots in the delta)."""
        return absorb_totals(store, context, delta)

    def decode(self, reader: Reader) -> BoundedStore:
        """Reads a store that `encode` wrote."""
        return indexed(read_dot_fun(reader, lambda dot: self._read_payload(reader, dot)))

    def _write_payload(self, writer: Writer, payload: Sums) -> None:
        _, created, spent, transfers = payload  # the replica id is that of the dot
        writer.integer(created)
        writer.integer(spent)
        writer.integer(len(transfers))
        for receiver, given in transfers:
            writer.binary(receiver)
            writer.integer(given)

    def _read_payload(self, reader: Reader, dot: Dot) -> Sums:
        replica_id = reader.table.id_of(dot >> DOT_BITS)
        created, spent = reader.integer(SUM_MAX), reader.integer(SUM_MAX)
        count = reader.integer(RECEIVERS_MAX)
        transfers = tuple([(reader.binary(), reader.integer(SUM_MAX, least=1)) for _ in range(count)])
        receivers = [receiver for receiver, _ in transfers]
        require_ascending(receivers)
        if any(len(each) != REPLICA_ID_BYTES or each == replica_id for each in receivers):
            raise CodecError(f"expected receivers of {REPLICA_ID_BYTES} bytes other than the giver")
        if not (created or spent or transfers):
            raise CodecError("expected an entry that counts something, got zeros")
        return replica_id, created, spent, transfers


class _Summary(NamedTuple):
    claims: Claims
    rights: dict[bytes, int]
    nonzero_rights: dict[bytes, int]


def _updated(earlier: dict[bytes, int], store: Totals, claims: Claims) -> dict[bytes, int]:
    """Returns the rights as of a store's snapshot, with the later changes applied."""
    rights = earlier.copy()
    for before, after in store.changes():
        replaced = balances([before], claims)
        for holder, amount in balances([after], claims).items():
            rights[holder] = rights.get(holder, 0) + amount - replaced[holder]
    return rights


def _summary(store: Totals) -> _Summary:
    """Returns the current claims of a store with many rows, and the rights as of its snapshot."""
    snapshot = store.snapshot()
    if snapshot.summary is None:
        claims = Claims(snapshot.payloads.values())
        rights = dict(sorted(balances(snapshot.payloads.values(), claims).items()))
        snapshot.summary = _Summary(claims, rights, {holder: held for holder, held in rights.items() if held})
    summary: _Summary = snapshot.summary
    if all(has_same_claims(before, after, summary.claims) for before, after in store.changes()):
        return summary
    store.drop_snapshot()
    return _summary(store)


def _claims(store: BoundedStore) -> Claims:
    return _summary(store).claims if type(store) is Totals else Claims(slots(store).values())


def _folded(store: BoundedStore, own: Sums, predecessors: Predecessors, *, is_new: bool) -> tuple[Sums, list[Dot]]:
    """Returns a replica's row after folding, and the dots of the other rows that it includes.

    `is_new` says that the row has a new claim, which may permit further folding.
    """
    snapshot = None
    if type(store) is Totals:
        _summary(store)  # renews the snapshot if claims or receivers have changed
        snapshot = store.snapshot()
        if snapshot.folded_for is predecessors and not is_new:
            return own, []
    elif not is_new:
        has_ended_rows = predecessors.replicas and foldable(store, predecessors)
        if not has_ended_rows and not (own[3] and has_aliases(store.values())):
            return own, []
    others = [each for each in slots(store).values() if each[0] != own[0]]
    row, runs = fold_rows(own, others, predecessors.ids, predecessors.recent)
    if runs:
        predecessors.on_fold()
    if snapshot is not None and row == own and not runs:
        snapshot.folded_for = predecessors
    return row, [dot for dot, each in store.items() if each[0] in runs]


def _require_present(claims: Claims, own_id: bytes) -> None:
    holder = claims.holder(own_id)
    if holder != own_id:
        raise InsufficientRights(
            f"{holder.hex()} has reclaimed the rights of this replica, which was taken for gone; restart this node"
        )


def _with_transfer(store: BoundedStore, transfers: Transfers, receiver: bytes, amount: int) -> Transfers:
    """Returns a row's transfers after one more.

    While folding is delayed, each run of a peer would add a receiver. A large row therefore credits a run that it
    already lists and that the receiver has reclaimed, which gives the receiver the same rights.
    """
    given = dict(transfers)
    if receiver not in given and len(given) >= _REUSED_RECEIVERS_MIN:
        claims = _claims(store)
        reusable = [run for run in _reusable_receivers(given) if claims.holder(run) == receiver]
        receiver = min(reusable, default=receiver)
    return _with(transfers, receiver, given.get(receiver, 0) + amount)


def _reusable_receivers(given: dict[bytes, int]) -> list[bytes]:
    """Returns a row's receivers, except those that it also claims. They may be aliases, whose amount folding resets."""
    return [run for run in given if claim_on(run) not in given]


def _with(transfers: Transfers, receiver: bytes, given: int) -> Transfers:
    return tuple(sorted({**dict(transfers), receiver: given}.items()))


def _amount(operation: Operation) -> int:
    amount: PlainValue = operation.arguments[-1] if operation.arguments else 1
    if type(amount) is not int:
        raise InvalidOperation(f"BoundedCounter.{operation.name} takes an int, got {shorten(amount)}")
    if amount < 0:
        opposite = {"increment": "decrement", "decrement": "increment"}.get(operation.name, "transfer from the other")
        raise InvalidOperation(
            f"BoundedCounter.{operation.name} takes 0 or more, got {shorten(amount)}; call {opposite}"
        )
    if amount > SUM_MAX:
        raise InvalidOperation(f"BoundedCounter.{operation.name} takes less than 2**47, got {shorten(amount)}")
    return amount


def _other(operation: Operation, own_id: bytes) -> bytes:
    """Parses and validates the replica id in an operation's first argument."""
    text = operation.arguments[0]
    try:
        other = bytes.fromhex(text) if isinstance(text, str) else b""
    except ValueError:
        other = b""
    name = f"BoundedCounter.{operation.name}"
    if len(other) != REPLICA_ID_BYTES or other.hex() != text:
        raise InvalidOperation(
            f"{name} takes a replica id of 32 hex digits first, got {shorten(text)}; value lists them"
        )
    if other == own_id:
        raise InvalidOperation(f"{name} takes another replica's id, got the own; nothing to {operation.name}")
    return other


BOUNDED_COUNTER: Final = BoundedCounter()
"""The data type's only instance."""

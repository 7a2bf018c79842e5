"""Planted bugs of the membership, the data types, the runtime, and the order of outputs.

The docstring of each names the rule that it breaks. `mutations` lists all planted bugs.
"""

from collections.abc import Iterable
from dataclasses import replace
from typing import Any

from crdtmesh.crdts.core.base import Delta
from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.crdts.core.dots import DOT_BITS
from crdtmesh.crdts.counters.counter_pn import PNCounter
from crdtmesh.crdts.sets.set_aw import ORSet
from crdtmesh.node.actors.announcer import Announcer
from crdtmesh.replication.push.compression import Incoming
from crdtmesh.replication.state.shards.shard import Shard
from crdtmesh.replication.state.shards.shard_entries import ShardEntries
from crdtmesh.runtime.errors import ErrorCode
from crdtmesh.runtime.messages import CallFailure
from crdtmesh.runtime.placement import placement
from crdtmesh.runtime.turns.replies.replies import Replies
from gossip.kernel import TimerKind
from gossip.messages import Ack, Alive, Dead, MemberState
from gossip.outputs import MemberChange
from gossip.probing import Prober
from gossip.rules import Rules
from gossip.timers import Timers
from simulations.planted.patching import Patch
from simulations.world.machines import Machine

# --- data types


def keep_the_lesser_sum(patch: Patch) -> None:
    """Violates: of two running sums of one replica in a counter, the greater wins, because it includes the smaller."""

    def absorb(self: PNCounter, store: Any, context: CausalContext, delta: Any) -> Any:
        before = {dot >> DOT_BITS: pair for dot, pair in store.items()}
        result = original(self, store, context, delta)
        for dot in delta.store:
            if dot in store:
                store[dot] = min(store[dot], before.get(dot >> DOT_BITS, store[dot]))
        return result

    original = PNCounter.absorb
    patch.setattr(PNCounter, "absorb", absorb)


def remove_without_a_context(patch: Patch) -> None:
    """Violates: a removal names the dots that it removes."""

    def write(self: ORSet, store: Any, name: str, element: bytes, mutation: Any) -> Any:
        delta = original(self, store, name, element, mutation)
        if delta is None or name != "remove":
            return delta
        return Delta(delta.store, CausalContext.of_one(mutation.table, mutation.next - 1))

    original = ORSet._write
    patch.setattr(ORSet, "_write", write)


def guess_the_model_of_a_push(patch: Patch) -> None:
    """Violates: a compressed push is dropped if the earlier push that it was compressed against did not arrive."""

    def restored(self: Incoming, payload: bytes) -> Any:
        if payload[-4:] not in self._references and self._references:
            payload = payload[:-4] + next(reversed(self._references))
        return original(self, payload)

    original = Incoming._restored
    patch.setattr(Incoming, "_restored", restored)


def keep_what_was_removed_before_a_handover(patch: Patch) -> None:
    """Violates: a shard transfer also removes late updates that its sender has already removed.

    An update is late if it arrives between the comparison and the end of the transfer.
    """
    patch.setattr(Shard, "_remove_late", lambda self, late, present: [])


def leave_the_last_word_to_an_earlier_run(patch: Patch) -> None:
    """Violates: peers learn which actors a node hosts now, whatever time its clock showed before its restart."""
    patch.setattr(Announcer, "_contradict", lambda self: None)


# --- membership


def accept_life_at_the_same_incarnation(patch: Patch) -> None:
    """Violates: a suspicion wins at the same incarnation. Only the member can refute it, with a higher incarnation."""

    def on_alive(self: Rules, claim: Alive, source: Any) -> None:
        known = self._members.get(claim.node)
        is_same = known is not None and claim.incarnation == known.incarnation
        if known is not None and is_same and known.state is MemberState.SUSPECT:
            alive = replace(known, state=MemberState.ALIVE, changed_ns=self._kernel.now_ns)
            self._set(alive, known, MemberChange.REFUTED)
            return
        original(self, claim, source)

    original = Rules.on_alive
    patch.setattr(Rules, "on_alive", on_alive)


def let_refuted_suspicions_end(patch: Patch) -> None:
    """Violates: a stale timer does nothing."""

    def cancel(self: Timers[Any], key: Any) -> None:
        if not isinstance(key, tuple) or key[0] is not TimerKind.SUSPICION:
            original(self, key)

    def on_suspicion_over(self: Rules, name: Any) -> None:
        member = self._members.get(name)
        if member is not None and member.is_present:
            self.on_accusation(Dead(member.incarnation, name, self._name), self._kernel.local.endpoint)

    original = Timers.cancel
    patch.setattr(Timers, "cancel", cancel)
    patch.setattr(Rules, "on_suspicion_over", on_suspicion_over)


def take_late_acks(patch: Patch) -> None:
    """Violates: an ack answers the probe that has its number, and no later one."""

    def on_ack(self: Prober, ack: Ack) -> None:
        if self._round is not None and ack.sequence not in self._relays:
            ack = replace(ack, sequence=self._round.sequence)
        original(self, ack)

    original = Prober.on_ack
    patch.setattr(Prober, "on_ack", on_ack)


# --- runtime


def drop_calls_at_a_full_mailbox(patch: Patch) -> None:
    """Violates: the caller of a refused call gets an error."""

    def fail_with(self: Replies, turn: Any, failure: CallFailure) -> None:
        if failure.code is ErrorCode.MAILBOX_FULL:
            self._live.pop(turn.number, None)
            return
        original(self, turn, failure)

    original = Replies.fail_with
    patch.setattr(Replies, "fail_with", fail_with)


# --- order


def place_by_the_hash_of_the_process(patch: Patch) -> None:
    """Violates: where an actor runs follows from names and the cluster's key, on every node and in every process."""

    def owner(address: Any, nodes: Iterable[str], key: bytes, salt: str = "") -> str | None:
        return max(nodes, key=lambda node: (hash((*address, salt, key, node)), node), default=None)

    patch.setattr(placement, "owner", owner)


def let_the_order_of_a_set_reach_bytes(patch: Patch) -> None:
    """Violates: the order of a set of strings differs between processes; what is hashed or sent is sorted."""

    def in_some_order(self: ShardEntries, *selection: Any, **more: Any) -> Any:
        return iter(set(original(self, *selection, **more)))

    original = ShardEntries.sorted_names
    patch.setattr(ShardEntries, "sorted_names", in_some_order)


def leave_the_log_out_of_backups(patch: Patch) -> None:
    """Violates: a backup also contains the writes since the last checkpoint."""

    def back_up(self: Machine) -> None:
        original(self)
        assert self._backup is not None
        self._backup.image.log.clear()

    original = Machine.back_up
    patch.setattr(Machine, "back_up", back_up)

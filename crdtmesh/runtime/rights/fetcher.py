"""Fetches rights of bounded counters from peers: at once for waiting decrements, and in the background for a share.

A node only ever asks for itself, so rights never go to a node that was not running a moment ago. It checks its share
when the counter or the links change, so an idle mesh does nothing. `counter_shares` decides the amounts.
"""

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from functools import partial
from itertools import islice
from typing import Final

from crdtmesh.common.entry_keys import key_text
from crdtmesh.crdts.errors import RightsUnreachable
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.state.entries.named_entries import PackedBatch
from crdtmesh.runtime.kernel.kernel import Kernel
from crdtmesh.runtime.messages import CallFailure
from crdtmesh.runtime.model.objects import Host, Turn
from crdtmesh.runtime.model.phases import TimedTask, TurnPhase
from crdtmesh.runtime.rights.exchange import RightsExchange, RightsRequest
from crdtmesh.runtime.state.counter_shares import (
    COUNTER_TYPE,
    ShareRecord,
    counter_of,
    own_rights,
    plan_requests,
    recorded_counters,
    rights_in,
)
from crdtmesh.runtime.turns.replies.replies import Replies
from crdtmesh.runtime.turns.writes.results import refusal
from crdtmesh.runtime.turns.writes.rights_waits import WAIT_NS_MAX, Answer, RightsWaits, Wait
from gossip.timers import NEVER_NS

# Shares are checked at this interval while there are changed counters, so that one check covers many sales.
_CHECK_NS: Final = 100_000_000

# Counters in one check, which takes about 10 ms. It also limits the background requests in flight.
_CHECKED_MAX: Final = 128

# How long after a response its transfer may take to arrive, before the request is repeated.
_ARRIVAL_NS: Final = 500_000_000


@dataclass(slots=True)
class _Round:
    """The latest requests for a counter. `held` is what each asked replica held when they were sent."""

    held: dict[bytes, int]
    unanswered: int
    until_ns: int = NEVER_NS

    def is_pending(self, rights: Mapping[bytes, int]) -> bool:
        """Whether a response or a transfer has yet to arrive."""
        return self.unanswered > 0 or any(rights.get(giver, 0) == held for giver, held in self.held.items())


class RightsFetcher:
    """Requests the rights that this node lacks, and ends the waits for them.

    Args:
        respond: applies a host's responses.

    Attributes:
        earlier_runs: see `Startup.own_earlier_runs`.
    """

    def __init__(
        self,
        kernel: Kernel,
        replies: Replies,
        waits: RightsWaits,
        exchange: RightsExchange,
        respond: Callable[[Host, Iterable[Answer], Iterable[CallFailure]], None],
    ) -> None:
        self._kernel = kernel
        self._replica = kernel.replica
        self._node = kernel.placement.node
        self._replies = replies
        self._waits = waits
        self._exchange = exchange
        self._respond = respond
        self._rounds: dict[EntryKey, _Round] = {}
        self._unchecked: dict[EntryKey, None] = {}
        self._check_ns = 0
        self._started_ns = kernel.now_ns
        self._is_stopping = False
        self.earlier_runs: frozenset[str] = frozenset()

    def changed(self, key: EntryKey) -> None:
        """Handles a change of a bounded counter, or of an entry that may be a counter's record."""
        if key.type_name == COUNTER_TYPE:
            if key in self._waits.waiting:
                self._kernel.timers.arm_by(TimedTask.RIGHTS, self._kernel.now_ns)
            self._check_later(key)
        elif (counter := counter_of(key)) is not None:
            self._waits.registered.discard(counter)
            self._check_later(counter)

    def wanted_rows(self, batch: PackedBatch) -> list[bytes]:
        """Returns the transferred rows for `changed`: the bounded counters."""
        return batch.all_if(batch.type_name == COUNTER_TYPE)

    def peer_up(self, peer: str) -> None:
        """Handles a new link."""
        self._exchange.forget(peer)
        self.links_changed()

    def links_changed(self) -> None:
        """Checks all shares again, because a share is a part of the reachable rights."""
        for counter in recorded_counters(self._replica):
            self._check_later(counter)

    def stop(self) -> None:
        """Ends the background requests, and records the placed rights that this node is about to hand over."""
        self._is_stopping = True
        self._unchecked.clear()
        own_id = self._replica.replica_id
        for counter in list(recorded_counters(self._replica)):
            record = ShareRecord(self._replica, counter, self._kernel.wall_ms)
            if (placed := record.placed(self._node, own_id)) and not record.owed(self._node):
                record.pin(self._node, owed=min(placed, own_rights(self._replica, counter)))

    def _check_later(self, counter: EntryKey) -> None:
        if self._is_stopping or not self._exchange.linked:
            return
        if not self._unchecked:
            self._check_ns = self._kernel.now_ns + _CHECK_NS
            self._kernel.timers.arm_by(TimedTask.RIGHTS, self._check_ns)
        self._unchecked[counter] = None

    def tick(self, *, now_ns: int) -> None:
        """Ends the waits that are decided, and sends the requests that are due."""
        self._rounds = {counter: each for counter, each in self._rounds.items() if now_ns < each.until_ns}
        for counter in list(self._waits.waiting):
            self._serve_waits(counter)
        if now_ns < self._check_ns:
            return
        self._check_ns = now_ns + _CHECK_NS
        in_flight = sum(each.unanswered for each in self._rounds.values())
        for counter in list(islice(self._unchecked, max(0, _CHECKED_MAX - in_flight))):
            del self._unchecked[counter]
            if not self._check_share(counter):
                self._check_later(counter)

    def next_ns(self) -> int | None:
        """Returns when `tick` is due, or None if there is nothing to do."""
        ends = [wait.until_ns for waits in self._waits.waiting.values() for wait in waits]
        return min([self._check_ns, *ends]) if ends or self._unchecked else None

    # --- waiting decrements

    def _serve_waits(self, counter: EntryKey) -> None:
        peers = self._exchange.responsive_peers()
        rights = rights_in(self._replica, counter)
        for wait in self._waits.waiting.pop(counter):
            held = own_rights(self._replica, counter)
            if wait.turn.phase is TurnPhase.DONE or not held < wait.needed <= sum(rights.values()):
                self._resume(wait.turn, None)
                rights = rights_in(self._replica, counter)
            elif self._may_get(wait, counter, rights, peers):
                self._waits.waiting.setdefault(counter, []).append(wait)
            else:
                problem = f"has a count of {sum(rights.values())}, but this node cannot get {wait.needed} of it"
                message = f"{key_text(counter.key)} {problem}: {self._why_unreachable(rights, peers)}"
                self._resume(wait.turn, RightsUnreachable(message))
        if counter in self._waits.waiting:
            self._request(counter, peers, sum(wait.needed for wait in self._waits.waiting[counter]))

    def _may_get(self, wait: Wait, counter: EntryKey, rights: Mapping[bytes, int], peers: Mapping[str, bytes]) -> bool:
        """Whether the rights for a waiting decrement may still arrive in time."""
        now_ns = self._kernel.now_ns
        if now_ns >= wait.until_ns:
            return False
        if len(peers) < len(self._exchange.linked):
            return True
        is_starting = now_ns < self._started_ns + WAIT_NS_MAX
        if is_starting and any(
            each != self._node and each not in peers for each in self._replica.voters(counter.system)
        ):
            return True
        return wait.needed <= sum(rights.get(each, 0) for each in [self._replica.replica_id, *peers.values()])

    def _why_unreachable(self, rights: Mapping[bytes, int], peers: Mapping[str, bytes]) -> str:
        """Returns why the rights for a decrement exist but did not arrive, and the remedy."""
        reachable = [self._replica.replica_id, *peers.values()]
        absent = [(held, holder.hex()) for holder, held in rights.items() if held > 0 and holder not in reachable]
        if not absent:
            return "its peers did not transfer the rights in time; try again"
        if own := sum(held for held, holder in absent if holder in self.earlier_runs):
            return (
                f"it has restarted, and its own share of {own} waits until a majority of the voters responds. The "
                "setting disk_never_copied avoids that wait, but a copy of the node's disk would then sell twice"
            )
        held, holder = max(absent)
        cause = f"{holder} holds {held} and cannot be reached"
        listed = self._replica.voter_list()
        has_majority = sum(name == self._node or name in peers for name in listed.voters) >= listed.majority
        if self.earlier_runs and not has_majority:
            # The holder is probably still selling, so freeing its stock would sell it twice.
            return (
                f"this node has no majority, and {cause}; try again later. To sell after a restart without its peers, "
                "a node needs the settings keep_stock and disk_never_copied"
            )
        return (
            f"{cause}; try again later. If that node was removed, replaced or restored, crdtmesh state reclaim frees "
            "all its stock. For this counter alone, if it is gone permanently: "
            f"crdtmesh state update SYSTEM/KEY reclaim '\"{holder}\"'"
        )

    def _resume(self, turn: Turn, error: RightsUnreachable | None) -> None:
        """Applies a waiting update or result, or refuses it with `error`. Only cleans up if the turn has ended."""
        activation = turn.activation
        if activation is not None:
            answers, failures = self._waits.held.pop(activation)
            if error is not None:
                answers[0] = (turn.number, "", b"", error)
            if turn.phase is not TurnPhase.DONE:
                self._respond(activation.host, answers, failures)
        elif turn.phase is TurnPhase.DONE:
            return
        elif error is None:
            self._kernel.upward.place_again(turn, self._kernel.now_ns)
        else:
            self._replies.fail_with(turn, refusal(error))

    # --- requests

    def _check_share(self, counter: EntryKey) -> bool:
        """Requests rights if this node has too small a share. Returns False if the counter must be checked again."""
        record = ShareRecord(self._replica, counter, self._kernel.wall_ms)
        is_pinned = record.placed(self._node, self._replica.replica_id) > 0
        if not (is_pinned or record.is_user(self._node)):
            return True
        peers = self._exchange.responsive_peers()
        if self._exchange.is_identifying or counter in self._kernel.awaited_rights or counter in self._waits.waiting:
            return False
        if self._request(counter, peers, 0) or len(peers) < len(self._exchange.linked):
            return False
        if is_pinned:
            is_back = own_rights(self._replica, counter) > 0
            record.pin(self._node, owed=0 if is_back else record.owed(self._node))
        return True

    def _request(self, counter: EntryKey, peers: Mapping[str, bytes], needed: int) -> bool:
        """Sends the requests for rights that are useful. Returns whether a request for the counter is in progress."""
        own_id = self._replica.replica_id
        rights = rights_in(self._replica, counter)
        last = self._rounds.get(counter)
        if last is not None and last.is_pending(rights):
            return True
        record = ShareRecord(self._replica, counter, self._kernel.wall_ms)
        held = {peer: rights.get(each, 0) for peer, each in peers.items() if rights.get(each) or record.is_user(peer)}
        placed = {peer: record.placed(peer, peers[peer]) for peer in held}
        target = record.owed(self._node) if record.placed(self._node, own_id) else None
        demands = plan_requests(own_rights(self._replica, counter) - needed, held, placed, target)
        if not demands:
            return False
        if self._exchange.is_identifying and any(placed[peer] for peer in demands):
            return True  # a peer that has yet to respond may have rights that nobody placed
        self._rounds[counter] = _Round({peers[peer]: held[peer] for peer in demands}, unanswered=len(demands))
        for peer, demand in demands.items():
            self._exchange.send(peer, RightsRequest(counter, own_id, demand).encode(), partial(self._answered, counter))
        return True

    def _answered(self, counter: EntryKey) -> None:
        last = self._rounds[counter]
        last.unanswered -= 1
        if not last.unanswered:
            last.until_ns = self._kernel.now_ns + _ARRIVAL_NS

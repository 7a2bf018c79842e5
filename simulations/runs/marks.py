"""Coverage markers: rare production branches that a range of seeds must reach for "0 failures" to mean something.

A marker wraps a method for the duration of a run, so production code needs no hooks and has no overhead. `reached`
counts the hits. The nightly range fails and names the marker if no seed hits it, because then either the faults are too
mild or the branch is dead.
"""

from asyncio import events
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any, Final, NamedTuple

from crdtmesh.links.manager import LinkManager
from crdtmesh.links.peering import Backoff
from crdtmesh.links.session import LinkSession
from crdtmesh.replication.anti_entropy.repair import Repairer
from crdtmesh.replication.anti_entropy.repair_session import RepairSession
from crdtmesh.replication.log.checkpoint import Checkpoints
from crdtmesh.replication.offloaded_joins import OffloadedJoin
from crdtmesh.replication.push.tree import Relay
from crdtmesh.replication.quorum.coordinator.request_sender import RequestSender
from crdtmesh.replication.quorum.coordinator.writes import QuorumWrites
from crdtmesh.replication.quorum.session_tokens import Tokens
from crdtmesh.replication.state.entries.entry import Entry
from crdtmesh.replication.state.shards.shard import Shard
from crdtmesh.replication.transfer.audit import Auditor
from crdtmesh.replication.transfer.sender import OutgoingTransfers
from crdtmesh.replication.transfer.transfer import Transfer
from crdtmesh.replication.updates import Updates
from crdtmesh.replication.watch.subscription import Watch
from crdtmesh.runtime.errors import ErrorCode
from crdtmesh.runtime.routing.lifecycle import Lifecycle
from crdtmesh.runtime.routing.peers import PeerCalls
from crdtmesh.runtime.turns.replies.replies import Replies
from crdtmesh.runtime.turns.writes.results import Results
from gossip.refutation import Refuter
from gossip.rules import Rules


class Mark(NamedTuple):
    """A coverage marker: a rare production branch that some seed must reach.

    Attributes:
        owner: the class that has the method.
        method: the method itself instead of its name, so that type checkers notice a rename.
        when: returns whether the branch was taken, given the object, the arguments and the result.
    """

    owner: type
    method: Callable[..., Any]
    when: Callable[..., bool] = lambda self, arguments, result: True

    @property
    def name(self) -> str:
        """The method's name."""
        return self.method.__name__


def _again(self: Any, _arguments: tuple[Any, ...], _result: Any) -> bool:
    return bool(self.sent_chunks)


MARKS: Final[dict[str, Mark]] = {
    "audit compared equal shards": Mark(Auditor, Auditor.found, lambda self, arguments, result: self.count > 0),
    "checkpoint finished": Mark(Checkpoints, Checkpoints._finish),
    "entry copied for an open snapshot": Mark(
        Entry, Entry.detach, lambda self, arguments, result: self.open_snapshot is not None
    ),
    "handover of a whole shard begun": Mark(OutgoingTransfers, OutgoingTransfers.begin),
    "entry removed because it had expired": Mark(
        Updates, Updates.remove_expired, lambda self, arguments, result: bool(result)
    ),
    "index trimmed": Mark(Shard, Shard.trim),
    "level: a voter lacked what was asked": Mark(QuorumWrites, QuorumWrites.on_lacks),
    "link abandoned a dial": Mark(LinkManager, LinkManager._abandon_dial, lambda self, arguments, result: True),
    "link backed off": Mark(Backoff, Backoff.next_delay_s, lambda self, arguments, result: self._failures > 3),
    "link drained before it closed": Mark(
        LinkSession, LinkSession.close, lambda self, arguments, result: self.state.value == "draining"
    ),
    "link forgot a peer": Mark(LinkManager, LinkManager._forget),
    "long message joined in a thread": Mark(OffloadedJoin, OffloadedJoin.work),
    "member refuted": Mark(Refuter, Refuter.refute),
    "push passed on to neighbours": Mark(Relay, Relay.take, lambda self, arguments, result: bool(result)),
    "repair of a long entry written in a thread": Mark(Repairer, Repairer._on_written),
    "repair refreshed its base": Mark(RepairSession, RepairSession._refresh, _again),
    "runtime called a peer's host": Mark(PeerCalls, PeerCalls.route),
    "runtime ended what was too late": Mark(
        Replies, Replies.fail_with, lambda self, arguments, result: arguments[1].code is ErrorCode.TIMEOUT
    ),
    "runtime lost a host": Mark(Lifecycle, Lifecycle.host_lost),
    "runtime put an actor out of memory": Mark(Lifecycle, Lifecycle._deactivate),
    "runtime refused a call for a full mailbox": Mark(
        Replies, Replies.fail_with, lambda self, arguments, result: arguments[1].code is ErrorCode.MAILBOX_FULL
    ),
    "runtime refused a turn": Mark(Results, Results.refuse_with),
    "runtime tried another peer": Mark(
        PeerCalls, PeerCalls.route, lambda self, arguments, result: bool(arguments[0].tried)
    ),
    "operation id found again": Mark(
        Updates,
        Updates._apply_all,
        lambda self, arguments, result: result.event is None and bool(arguments[0].operation_id),
    ),
    "read at a level repaired a voter": Mark(RequestSender, RequestSender.send_entries),
    "rows of a whole shard written in a thread": Mark(OutgoingTransfers, OutgoingTransfers._on_written),
    "shard taken over": Mark(Transfer, Transfer._take_over),
    "suspicion ended in death": Mark(Rules, Rules.on_suspicion_over),
    "token waited for": Mark(Tokens, Tokens.await_token, lambda self, arguments, result: bool(self._waiting)),
    "watch went on where it was": Mark(Watch, Watch.rewind, lambda self, arguments, result: bool(result)),
}
"""The markers, by name."""


@contextmanager
def watching() -> Iterator[Counter[str]]:
    """Counts marker hits while the context is active."""
    reached: Counter[str] = Counter()
    originals = [(mark.owner, mark.name, mark.owner.__dict__[mark.name]) for mark in MARKS.values()]
    for name, mark in MARKS.items():
        setattr(mark.owner, mark.name, _watched(mark.owner.__dict__[mark.name], name, mark.when, reached))
    try:
        yield reached
    finally:
        for owner, method, original in originals:
            setattr(owner, method, original)


def _watched(
    method: Callable[..., Any], name: str, when: Callable[..., bool], reached: Counter[str]
) -> Callable[..., Any]:
    def watched(self: Any, *arguments: Any, **rest: Any) -> Any:
        result = method(self, *arguments, **rest)
        # Ignore code that runs while the coroutines of a killed process are closed.
        loop = events._get_running_loop()
        if (loop is None or not loop.is_closed()) and when(self, arguments, result):
            reached[name] += 1
        return result

    return watched

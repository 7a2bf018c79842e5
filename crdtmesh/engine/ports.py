"""The engine's interfaces to the rest of the node: output sinks, hooks, counters, and the errors of waiting tasks."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Protocol, get_args

from crdtmesh.replication.outputs import AlarmKind, EntryKey
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.messages import ChannelMessage, ReplyColumns, TurnColumns


class CommitLost(Exception):
    """The disk failed while an update was not committed yet. Reads may have seen the update, but it may be lost."""


class LevelUnreached(Exception):
    """A read or write did not get responses from as many voters as its level requires.

    Args:
        note: the end of the message, from `Lease.absence_note`.

    Attributes:
        acks: how many voters were counted.
        needed: how many voters the level requires.
        is_preempted: whether the request was preempted, for example by a higher ballot, instead of timing out.
    """

    def __init__(self, acks: int, needed: int, *, is_preempted: bool = False, note: str = "") -> None:
        message = f"{acks} of {needed} required voters responded in time; use a lower level or retry later"
        super().__init__(message + note)
        self.acks = acks
        self.needed = needed
        self.is_preempted = is_preempted


class CallerSink(Protocol):
    """Receives the replies for one caller."""

    def deliver_replies(self, columns: ReplyColumns) -> None:
        """Takes replies; must not block."""


class SubscriberSink(Protocol):
    """Receives a topic's messages for one subscriber."""

    def deliver_message(self, message: ChannelMessage) -> None:
        """Takes a message; must not block."""

    def end(self) -> None:
        """Ends the subscription, because the node is shutting down."""


class HostSink(Protocol):
    """Receives the turns for one host."""

    def deliver_turns(self, columns: TurnColumns) -> None:
        """Takes turns; must not block."""

    def deliver_notice(self, message: str) -> None:
        """Takes a human-readable message for the host's developer or operator."""


@dataclass(slots=True)
class Hooks:
    """Callbacks through which the engine notifies its node.

    Attributes:
        changed: an entry changed. Of the entries of a large transfer or repair, it may get only the first of each
            type, those of `_mesh` that are not records of instances, and those of `row_types`.
        row_types: the types of which `changed` needs every such entry.
        caught_up: this node has applied all replication events that a peer had for one actor system.
        reconciled: this node has applied all events, of every system, that a peer had when this node connected.
        offers_changed: the set of actors that this node offers has changed.
        host_vanished: the host of these actors is gone, and has not announced that it leaves.
        remote_calls_queued: there are calls to send to this system of another mesh.
        read_only: a commit failed, so no further update will be acknowledged.
        identity_needed: the replica needs a new replica id.
        rights_wanted: an update of a bounded counter was refused, because this node's share of the counter's bound (its
            rights) was too small.
        failed: the replica, runtime or watches raised an unexpected exception. The engine has stopped, and the node
            must stop too.
    """

    changed: Callable[[EntryKey], None] = lambda key: None
    row_types: set[str] = field(default_factory=set)
    caught_up: Callable[[str], None] = lambda system: None
    reconciled: Callable[[], None] = lambda: None
    offers_changed: Callable[[], None] = lambda: None
    host_vanished: Callable[[list[ActorAddress]], None] = lambda actors: None
    remote_calls_queued: Callable[[str], None] = lambda system: None
    read_only: Callable[[str], None] = lambda reason: None
    identity_needed: Callable[[], None] = lambda: None
    rights_wanted: Callable[[EntryKey], None] = lambda key: None
    failed: Callable[[], None] = lambda: None


@dataclass(slots=True)
class Counters:
    """Totals since the node started.

    Attributes:
        calls: calls that were replied to, and one-way calls that failed.
        failures: calls that failed, by error code.
        rejected: messages from peers that were rejected, by reason.
        clients_rejected: messages from local clients and hosts that were rejected, by reason.
        alarms: alarms by kind. Every kind starts at zero, because a rate would otherwise miss the first alarm.
        conflicts: values that lost against a concurrent write of the same actor's opaque state.
        definition_conflicts: cases in which hosts declared the same actor differently.
        turns: how often the engine processed its pending inputs. These are not actor turns.
        commits: batches of records that were committed to disk.
    """

    calls: int = 0
    failures: dict[str, int] = field(default_factory=dict)
    rejected: dict[str, int] = field(default_factory=dict)
    clients_rejected: dict[str, int] = field(default_factory=dict)
    alarms: dict[str, int] = field(default_factory=lambda: dict.fromkeys(get_args(AlarmKind), 0))
    conflicts: int = 0
    definition_conflicts: int = 0
    turns: int = 0
    commits: int = 0

    def named(self) -> dict[str, int]:
        """Returns the counters under the names that `status` shows."""
        return {
            **{f"call.failed.{code}": count for code, count in sorted(self.failures.items())},
            **{f"replication.rejected.{reason}": count for reason, count in sorted(self.rejected.items())},
            **{f"client.rejected.{reason}": count for reason, count in sorted(self.clients_rejected.items())},
            **{f"replication.alarm.{kind}": count for kind, count in sorted(self.alarms.items())},
            "actor.state_conflicts": self.conflicts,
            "actor.definition_conflicts": self.definition_conflicts,
            "engine.turns": self.turns,
            "engine.commits": self.commits,
        }

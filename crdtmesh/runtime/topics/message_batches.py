"""Group commit for the durable messages that clients publish.

The messages that a topic gets in one loop iteration share a replication event (see `message_blocks`). Actors' messages
are written the same way, so nodes of every version that has durable messages can apply the event. A publisher gets its
reply when the event is on disk.
"""

from typing import Final

from crdtmesh.crdts.errors import CrdtError
from crdtmesh.replication.errors import ReplicationError
from crdtmesh.replication.options import COMPANIONS_PER_EVENT_MAX
from crdtmesh.replication.outputs import EntryKey, EventRun
from crdtmesh.replication.update import Update
from crdtmesh.runtime.kernel.kernel import Kernel
from crdtmesh.runtime.model.objects import Turn
from crdtmesh.runtime.model.phases import TurnPhase
from crdtmesh.runtime.state.durable_calls import companion_parts
from crdtmesh.runtime.topics.channels import Channels
from crdtmesh.runtime.topics.message_blocks import BYTES_MAX, group_of
from crdtmesh.runtime.turns.replies.replies import Replies
from crdtmesh.runtime.turns.writes.results import refusal
from crdtmesh.runtime.workflow import Broadcast

COPIES_MAX: Final = COMPANIONS_PER_EVENT_MAX
"""The most message copies that are collected before they are written. Each consumer group gets its own copy.

This many fit into one replication event, even if each copy goes into a different entry.
"""


class MessageBatches:
    """Collects the durable messages that clients publish in one loop iteration, to write them together.

    A message is copied for each consumer group. At most `COPIES_MAX` copies and `BYTES_MAX` bytes are collected. They
    count toward a group's backlog only once they are written, so a backlog can exceed its limits by that much. A
    message that exceeds these sizes by itself is written alone, so that its rejection affects no other message.
    """

    def __init__(self, kernel: Kernel, channels: Channels, replies: Replies) -> None:
        self._kernel = kernel
        self._channels = channels
        self._replies = replies
        self._by_topic: dict[tuple[str, str], list[Turn]] = {}
        self._copies = self._size_bytes = 0

    def add(self, turn: Turn, broadcast: Broadcast) -> None:
        """Adds a client's publish request to the batch. `turn.outbox_calls` has a copy for each consumer group."""
        copies = len(turn.outbox_calls)
        size_bytes = copies * (len(broadcast.type_url) + len(broadcast.payload))
        if self._copies + copies > COPIES_MAX or self._size_bytes + size_bytes > BYTES_MAX:
            self.flush()
        # From here on a timeout reports an unknown outcome, and a cancellation does not withdraw the message.
        turn.phase, turn.has_written = TurnPhase.HELD, True
        self._by_topic.setdefault((turn.actor.system, broadcast.channel), []).append(turn)
        self._copies += copies
        self._size_bytes += size_bytes
        if self._copies >= COPIES_MAX or self._size_bytes >= BYTES_MAX:
            self.flush()

    def flush(self) -> None:
        """Writes all waiting messages, and replies to their publishers once the messages are on disk."""
        if not self._by_topic:
            return
        by_topic, self._by_topic = self._by_topic, {}
        self._copies = self._size_bytes = 0
        for (system, topic), turns in by_topic.items():
            try:
                written = self._write(system, topic, turns)
            except (CrdtError, ReplicationError) as error:
                failure = refusal(error)
                for turn in turns:
                    self._replies.fail_with(turn, failure)
                continue
            for turn in turns:
                if written is None:
                    self._replies.hold(turn, "", b"")
                else:
                    key, turn.run = written
                    self._replies.hold_stored(turn, key, now_ns=self._kernel.now_ns)

    def _write(self, system: str, topic: str, turns: list[Turn]) -> tuple[EntryKey, EventRun | None] | None:
        parts = companion_parts(EntryKey(system, topic, ""), [call for turn in turns for call in turn.outbox_calls])
        # Leave out the message copies for subscriptions that have ended since the message was accepted. Their backlog
        # was dropped, and nobody would consume a new backlog.
        subscribers = {group.actor for group in self._channels.groups(system, topic)}
        parts = [part for part in parts if (group := group_of(part[0])) is not None and group.actor in subscribers]
        if not parts:
            return None
        key, operations = parts[0]
        update = Update(key, operations, companions=parts[1:])
        return key, self._kernel.replica.apply(update, wall_ms=self._kernel.wall_ms).event

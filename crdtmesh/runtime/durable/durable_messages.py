"""Kept messages: those that wait for listening actors, and which of them are to be made calls of now.

Each group (`message_blocks`) has its messages in blocks. Every node notes which blocks there are. The owner of the
actor reads them, the oldest first, and gives out so many that the actor always has some; the scheduler makes the calls,
as it makes all that are kept. Where nobody has a host of the actor its blocks just lie there.

A group in order gets one message at a time, in the order of their places. The next one waits while this node lacks an
earlier event of the node that published it: a message may come by a push, and the one before it by a repair. It waits
for as long as a peer with a link has that event, and else for a while: one of a node that lost its disk may be nowhere.
"""

from collections import deque
from collections.abc import Callable, Collection, Iterable, Iterator
from contextlib import suppress
from typing import Final, NamedTuple

from crdtmesh.crdts.core.base import WHOLE, Touched
from crdtmesh.crdts.core.dots import DOT_BITS, Dot
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.core.stores import dots_of
from crdtmesh.crdts.core.values import VALUE_SIZE_BYTES_MAX, encode
from crdtmesh.replication.errors import ReplicationError
from crdtmesh.replication.options import ENTRY_BYTES_MAX
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.update import Part, Update
from crdtmesh.runtime.address import ActorAddress, state_key
from crdtmesh.runtime.durable.own_work import is_own
from crdtmesh.runtime.durable.task import Partition, ScheduledCall
from crdtmesh.runtime.errors import ErrorCode
from crdtmesh.runtime.messaging.channels import Channels
from crdtmesh.runtime.messaging.message_blocks import (
    Blocks,
    Group,
    Message,
    began_at,
    block_of,
    group_of,
    head_of,
    message_in,
    message_key,
    time_ms,
)
from crdtmesh.runtime.registry.hosts import Hosts
from crdtmesh.runtime.registry.kernel import Kernel
from crdtmesh.runtime.state.durable_calls import ANSWERS, CallDetails, CallKind, DurableCall, call_name
from crdtmesh.runtime.workflow import Broadcast

# Given out at once for one group: an actor works off some thousands a second, and the next ones are read in between.
IN_FLIGHT_PER_GROUP_MAX: Final = 256

# Of a listener that is gone for good the oldest messages are dropped: by count and size, which keeps a node's memory,
# and by age, on which a majority agrees as it does for all that expires.
COUNT_MAX: Final = 200_000
SIZE_BYTES_MAX: Final = 64 << 20
AGE_MS_MAX: Final = 30 * 24 * 3_600_000

# How often a group in order looks again whether an earlier event has come.
GAP_RECHECK_NS: Final = 100_000_000
MISSING_NS_MAX: Final = 15_000_000_000

# Runs of nodes in shards of which it is noted up to where nothing is missing, at about 200 bytes each.
_SOURCES_MAX: Final = 16_384


class PendingMessage(NamedTuple):
    """A message that is to be made a call of."""

    block: EntryKey
    group: Group
    message: Message

    @property
    def key(self) -> EntryKey:
        """The key of the message among all kept calls."""
        return message_key(self.block, self.message.name)

    @property
    def removal(self) -> Part:
        """The change that ends it."""
        return self.block, [Operation("remove", (self.message.to_plain(),))]


class Backlog(NamedTuple):
    """The messages that wait for an actor that is away.

    Attributes:
        actor: the actor that they wait for.
        messages: how many.
        since_ms: when the oldest was published, in Unix milliseconds.
    """

    actor: ActorAddress
    messages: int
    since_ms: int


class _Queue:
    """The messages that wait for a group.

    Attributes:
        blocks: how many messages each has, and their size.
        count, size_bytes: of all.
        unread: blocks that may have messages which were not given out.
        out: those that were given out and have not ended: their operation ids, and their blocks.
        foreign: blocks with messages that were skipped because they are not this node's own.
    """

    __slots__ = ("blocks", "count", "foreign", "out", "size_bytes", "unread")

    def __init__(self) -> None:
        self.blocks: dict[EntryKey, tuple[int, int]] = {}
        self.unread: set[EntryKey] = set()
        self.out: dict[bytes, EntryKey] = {}
        self.foreign: set[EntryKey] = set()
        self.count = self.size_bytes = 0

    def measure(self, block: EntryKey, elements: Collection[bytes]) -> None:
        """Takes the count and the size of the messages that a block has now."""
        count, size_bytes = self.blocks.pop(block, (0, 0))
        self.count, self.size_bytes = self.count - count, self.size_bytes - size_bytes
        if elements:
            self.blocks[block] = count, size_bytes = len(elements), sum(map(len, elements))
            self.count, self.size_bytes = self.count + count, self.size_bytes + size_bytes


class DurableMessages:
    """All messages that wait for groups, as far as this node knows.

    Args:
        channels: the actors that listen.
        hosts: of this node; they say which actors listen in order.
    """

    def __init__(self, kernel: Kernel, channels: Channels, hosts: Hosts) -> None:
        self._kernel = kernel
        self._replica = kernel.replica
        self._channels = channels
        self._hosts = hosts
        self._blocks = Blocks(kernel.replica.shard_of)
        self._queues: dict[Group, _Queue] = {}
        # Groups to be looked at, in order; of those that lack an event, when.
        self._ready: dict[Group, None] = {}
        self._gaps: dict[Group, None] = {}
        self._gaps_ns = 0
        # By shard and run of a node: up to where its events are there, or were waited for; when later ones came.
        self._complete: dict[tuple[str, int, int], Dot] = {}
        self._late: dict[tuple[str, int, int], deque[tuple[int, Dot]]] = {}
        self._unlimited: list[EntryKey] = []
        for block in kernel.replica.message_blocks():
            self.changed(block, WHOLE)

    # --- publishing

    def refusal(self, system: str, broadcast: Broadcast) -> tuple[ErrorCode, str] | None:
        """Returns why a message cannot be accepted: it is too large, or the backlog of a subscriber is full."""
        groups, size = self._channels.groups(system, broadcast.channel, broadcast.action), len(broadcast.payload)
        if size > VALUE_SIZE_BYTES_MAX or size * len(groups) > ENTRY_BYTES_MAX:
            return ErrorCode.INVALID_OPERATION, (
                f"a durable message of {size} bytes for {len(groups)} subscribers is too large: one copy may take "
                f"{VALUE_SIZE_BYTES_MAX} bytes, and the copies of all subscribers {ENTRY_BYTES_MAX}"
            )
        for group in groups:
            queue = self._queues.get(group)
            if queue is not None and (queue.count >= COUNT_MAX or queue.size_bytes + size > SIZE_BYTES_MAX):
                return ErrorCode.LIMIT_REACHED, f"the backlog of subscriber {group.actor} is full; publish later"
        return None

    def calls(self, broadcast: Broadcast, source: ActorAddress, turn: str, state: EntryKey) -> Iterator[DurableCall]:
        """A message as the calls that a turn leaves, one for each group.

        Args:
            source: the sender of the message; without a name for a client.
            turn: the prefix of the names of all calls that the turn leaves.
            state: the state whose change brings the message along.
        """
        shard = self._replica.shard_of(state)
        publisher = source if source.name else None
        _, _, type_url, payload, _, answers = broadcast
        for group in self._channels.groups(source.system, broadcast.channel, broadcast.action):
            name = call_name(turn, -1, *group, payload)
            place = self._blocks.next_place(wall_ms=self._kernel.wall_ms)
            message = Message(place, bytes.fromhex(name.replace("-", "")), type_url, payload, publisher, answers)
            yield DurableCall(0, name, [self._blocks.block(group, message, shard).key, message.to_plain()])

    # --- what waits

    def changed(self, block: EntryKey, touched: Touched) -> None:
        """A block has other messages than before."""
        group = group_of(block)
        if group is None:
            return
        queue = self._queues.setdefault(group, _Queue())
        view = self._replica.read(block)
        elements = {} if view is None else view.store.keys
        if touched is not WHOLE:
            for element in touched:
                if element not in elements:
                    queue.out.pop(head_of(element)[1], None)
            added = [element for element in touched if element in elements]
        else:
            added = list(elements)
            names = {head_of(element)[1] for element in elements}
            queue.out = {name: each for name, each in queue.out.items() if each != block or name in names}
        if added:
            self._blocks.saw(max(map(head_of, added))[0], wall_ms=self._kernel.wall_ms)
            queue.unread.add(block)
            queue.foreign.discard(block)
            for element in added:  # so that what is missing is waited for from now on, whatever stands before it
                self._lacks_earlier(block, min(dots_of(elements[element])), self._kernel.now_ns)
        if added and block not in queue.blocks and self._blocks.is_own(block):
            self._unlimited.append(block)
        queue.measure(block, elements)
        if not elements:
            queue.unread.discard(block)
            queue.foreign.discard(block)
        if not queue.blocks:
            del self._queues[group]
        if len(queue.out) <= IN_FLIGHT_PER_GROUP_MAX // 2:
            self._ready[group] = None

    def owners_changed(self) -> None:
        """Other nodes, or this one, have hosts of other actors than before."""
        for group, queue in self._queues.items():
            queue.unread.update(queue.blocks)
            self._ready[group] = None

    def take_woken(self) -> Iterable[Partition]:
        """See `Source`. Each consumer group is one partition."""
        self._limit()
        if self._gaps and self._gaps_ns <= self._kernel.now_ns:
            self._ready.update(self._gaps)
            self._gaps.clear()
        ready, self._ready = self._ready, {}
        return [Partition(CallKind.MESSAGE, group.actor, group.action) for group in ready]

    def has_tasks(self, partition: Partition) -> bool:
        """See `Source`."""
        return Group(partition.actor, partition.action) in self._queues

    def take(self, partition: Partition, most: int, *, only_own: bool) -> list[ScheduledCall]:
        """See `Source`."""
        group = Group(partition.actor, partition.action)
        queue = self._queues[group]
        if queue.foreign and not only_own:
            queue.unread |= queue.foreign
            queue.foreign = set()
        if self._is_in_order(group):
            found = self._next(group, queue, only_own=only_own)
        else:
            found = self._some(queue, min(most, IN_FLIGHT_PER_GROUP_MAX - len(queue.out)), only_own=only_own)
        return [call_of(message) for message in found]

    def put_back(self, partition: Partition, task: ScheduledCall) -> None:
        """See `Source`."""
        block, name = block_of(task.key)
        queue = self._queues.get(Group(partition.actor, partition.action))
        if queue is not None and queue.out.pop(name, None) is not None:
            queue.unread.add(block)

    def is_open(self, task: ScheduledCall) -> bool:
        """See `Source`."""
        assert task.removal is not None
        block, (removal,) = task.removal
        view = self._replica.read(block)
        return view is not None and encode(removal.arguments[0]) in view.store.keys

    def counts(self) -> list[tuple[Group, int, int]]:
        """Returns for each group how many messages it has, and when its oldest block began, in Unix milliseconds."""
        return [
            (group, queue.count, time_ms(min(map(began_at, queue.blocks)))) for group, queue in self._queues.items()
        ]

    def _limit(self) -> None:
        """Has new blocks expire, and drops the oldest of groups that have too much; each node does, to the same end."""
        unlimited, self._unlimited = self._unlimited, []
        with suppress(ReplicationError):
            for block in unlimited:
                self._replica.apply(Update(block, (), ttl_ms=AGE_MS_MAX), wall_ms=self._kernel.wall_ms)
            for group in self._ready:
                queue = self._queues.get(group)
                if queue is not None and (queue.count > COUNT_MAX or queue.size_bytes > SIZE_BYTES_MAX):
                    oldest = min(queue.blocks, key=began_at)
                    self._replica.update(oldest, [Operation("clear")], ticket=None, wall_ms=self._kernel.wall_ms)

    def backlogs(self, is_offered: Callable[[ActorAddress], bool]) -> list[Backlog]:
        """The messages that wait for actors that nobody has a host of."""
        return [
            Backlog(group.actor, queue.count, time_ms(min(map(began_at, queue.blocks))))
            for group, queue in self._queues.items()
            if not is_offered(group.actor)
        ]

    def _is_in_order(self, group: Group) -> bool:
        definition = self._hosts.definition(group.actor)
        return definition is not None and group.action in definition.in_order

    def _some(self, queue: _Queue, most: int, *, only_own: bool) -> list[PendingMessage]:
        """Returns the oldest messages that were not taken yet."""
        found: list[PendingMessage] = []
        for block in sorted(queue.unread, key=began_at) if most > 0 else ():
            view = self._replica.read(block)
            elements = {} if view is None else view.store.keys
            for element in sorted(elements, key=head_of):
                if len(found) >= most:
                    return found
                if (name := head_of(element)[1]) in queue.out or (call := _waiting(block, element)) is None:
                    continue
                if only_own and not self._is_own(block, element, min(dots_of(elements[element]))):
                    queue.foreign.add(block)
                else:
                    queue.out[name] = block
                    found.append(call)
            queue.unread.discard(block)
        return found

    def _next(self, group: Group, queue: _Queue, *, only_own: bool) -> list[PendingMessage]:
        """Returns the message with the lowest position, if the one before it has ended."""
        if queue.out:
            return []
        first: tuple[bytes, EntryKey, int] | None = None
        for block in sorted(queue.blocks.keys() - queue.foreign, key=began_at):
            if first is not None and head_of(first[0])[0] < began_at(block):
                break
            view = self._replica.read(block)
            elements = {} if view is None else view.store.keys
            names = list(elements)
            if only_own:
                names = [each for each in names if self._is_own(block, each, min(dots_of(elements[each])))]
            if not names:
                queue.foreign.add(block)
                continue
            element = min(names, key=head_of)
            if first is None or head_of(element) < head_of(first[0]):
                first = element, block, min(dots_of(elements[element]))
        if first is None:
            return []
        element, block, dot = first
        if self._lacks_earlier(block, dot, self._kernel.now_ns):
            self._gaps[group] = None
            self._gaps_ns = self._kernel.now_ns + GAP_RECHECK_NS
            return []
        call = _waiting(block, element)
        if call is None:
            return []
        queue.out[call.message.name] = block
        return [call]

    def _is_own(self, block: EntryKey, element: bytes, dot: Dot) -> bool:
        message = message_in(element)
        publisher = None if message is None else message.publisher
        return is_own(self._kernel, block, dot, "" if publisher is None else state_key(publisher))

    def _lacks_earlier(self, block: EntryKey, dot: Dot, now_ns: int) -> bool:
        """Whether to wait for an event that the publisher's node has made before this one, in the same shard.

        Asked when a message comes, and when it is the next one. For an event that no peer has it waits for
        `MISSING_NS_MAX` from when it came.
        """
        source = block.system, self._replica.shard_of(block), dot >> DOT_BITS
        before = self._complete.get(source, dot >> DOT_BITS << DOT_BITS)
        if dot > before and self._replica.has_all_between(block, before + 1, dot):
            before = dot
            if source in self._late and self._late[source][-1][1] <= dot:
                del self._late[source]
        elif dot > before:
            late = self._late.setdefault(source, deque())
            if not late or (late[-1][1] < dot and now_ns > late[-1][0] + GAP_RECHECK_NS):
                late.append((now_ns, dot))
            elif late[-1][1] < dot:
                late[-1] = late[-1][0], dot
            while late and late[0][0] + GAP_RECHECK_NS + MISSING_NS_MAX <= now_ns:
                if self._replica.awaits_between(block, before + 1, late[0][1]):
                    break
                before = max(before, late.popleft()[1])
            if not late:
                del self._late[source]
        if len(self._complete) >= _SOURCES_MAX:
            self._complete.clear()
        self._complete[source] = before
        return dot > before

    def next_ns(self) -> int | None:
        """See `Source`."""
        if self._ready:
            return self._kernel.now_ns
        return self._gaps_ns if self._gaps else None

    def drop(self, actor: ActorAddress) -> None:
        """Drops all that waits for an actor.

        Raises:
            ReplicationError: the rest of it stays.
        """
        for group, queue in list(self._queues.items()):
            for block in list(queue.blocks) if group.actor == actor else ():
                self._replica.update(block, [Operation("clear")], ticket=None, wall_ms=self._kernel.wall_ms)

    def keys(self, most: int) -> list[tuple[int, EntryKey]]:
        """The keys of the oldest messages, each with its time. Complexity: O(blocks), and the messages read."""
        found: list[tuple[int, EntryKey]] = []
        blocks = sorted((block for queue in self._queues.values() for block in queue.blocks), key=began_at)
        for block in blocks:
            if len(found) >= most:
                break
            view = self._replica.read(block)
            heads = sorted(map(head_of, () if view is None else view.store.keys))
            found += [(time_ms(place), message_key(block, name)) for place, name in heads]
        return found[:most]

    def __len__(self) -> int:
        """How many messages wait."""
        return sum(queue.count for queue in self._queues.values())

    # --- one message

    def find(self, key: EntryKey) -> PendingMessage | None:
        """The call of a message; None when somebody has taken it."""
        block, name = block_of(key)
        view = self._replica.read(block)
        elements = () if view is None else view.store.keys
        return next((_waiting(block, element) for element in elements if head_of(element)[1] == name), None)


def _waiting(block: EntryKey, element: bytes) -> PendingMessage | None:
    group, message = group_of(block), message_in(element)
    return None if group is None or message is None else PendingMessage(block, group, message)


def call_of(waiting: PendingMessage) -> ScheduledCall:
    """Returns the task that delivers a message."""
    _, _, type_url, payload, publisher, answers = message = waiting.message
    about = CallDetails(CallKind.MESSAGE, notes={ANSWERS: answers} if answers else {})
    return ScheduledCall(
        waiting.key, *waiting.group, type_url, payload, message.metadata, publisher, about, waiting.removal
    )

"""Pins: deduplication records by which an opaque state applies a durable call or message (a *task*) exactly once.

Operation ids are not enough. An id is forgotten after ten minutes, but a node that was offline may
still hold the task after that. So a turn also stores a hash of its task's key, the *pin*, in the value that it writes:

1. A pinned task is not run again.
2. A completed task is removed. Once a majority has that removal, a later write drops the pin. That write also changes
   the value's *mark*, a token that signals that pins were dropped.
3. A node that finds a new mark catches up with a majority before it starts a task. It then has the removal of every
   task whose pin was dropped.
4. A turn starts only if its task is still stored at this node.

    "crdtmesh.pins": mark (8 bytes), then for each task the second when it was pinned (4) and a hash of its key (8)

If a node stops after it removes a task but before it drops the pin, the pin becomes an *orphan*. Orphans are dropped
once all voters have been linked for `ORPHAN_S`, because all copies of their tasks are then gone. A task that is still
stored, or is a dead letter, keeps its pin.

If a state has `PINS_MAX` pins, a new task displaces an orphan or a dead letter's pin, or else waits. A pseudo-pin
records when the latest displaced dead letter was applied (`may_have_displaced`).
"""

import enum
from collections import OrderedDict
from hashlib import blake2b
from typing import Final, Protocol

from crdtmesh.replication.outputs import EntryKey
from crdtmesh.runtime.kernel.kernel import Kernel
from crdtmesh.runtime.messages import TaskGuard
from crdtmesh.runtime.model.objects import Activation
from crdtmesh.runtime.state.ancestry import ancestry_in

ORPHAN_S: Final = 600

PINS_MAX: Final = 4_096
"""The most *pins* in a state. A pin records an applied durable call or message.

This is far above the few hundred pins that a node can leave behind when it stops.
"""

STATES_MAX: Final = 65_536
"""The most states for which `TaskPins` keeps bookkeeping in memory; the least recently used are forgotten.

Forgetting is safe, and has two small costs. The node may have to catch up with a majority before that state's next
task. Deduplication records that were ready to be dropped stay in the state until they are `ORPHAN_S` old, or longer.
"""

_MARK_BYTES: Final = 8
_SECOND_BYTES: Final = 4
_PIN_BYTES: Final = 12
_NO_MARK: Final = bytes(_MARK_BYTES)
_DISPLACED: Final = b"<displ.>"

# How often a state's old pins are checked for orphans. The pins of dead letters stay old for a week.
_SWEEP_NS: Final = 60_000_000_000

# How long a state counts as full after a search, which takes milliseconds, has found no pin to displace.
_FULL_NS: Final = 1_000_000_000


class StoredWork(Protocol):
    """Says which durable calls, messages and jobs can still run; see `durable.delivery.open_work`."""

    def can_run(self, owner: bytes) -> bool:
        """Whether the work with this `pin_of` is stored or is a dead letter. Also True while that is not known."""

    def is_stored(self, owner: bytes) -> bool | None:
        """Whether this node has the work or its dead letter, and no copy has succeeded. None while it is reading."""

    def is_dead_letter(self, owner: bytes) -> bool:
        """Whether the work is known to be a dead letter."""

    def has_succeeded(self, owner: bytes) -> bool:
        """Whether a copy of a task with an ancestry is known to have succeeded."""

    def may_have_run_unseen(self, born_ms: int) -> bool:
        """Whether another member may have attempted work of a chain with this time, and this node lacks its writes."""

    def expect(self, owner: bytes) -> None:
        """Records that this work has a record here, although the work may not have reached this node yet."""


class Admission(enum.Enum):
    """Whether a durable call or message (a *task*) may run on an opaque state now."""

    RUN = enum.auto()
    WAIT = enum.auto()
    """The node must first catch up with a majority, because another node may have completed and removed the task."""
    SKIP = enum.auto()
    """The state has already applied the task, so it is acknowledged without running again."""
    RESUME = enum.auto()
    """The state has applied the task, but the turn's pipe or forward may not have succeeded."""
    FULL = enum.auto()
    """The task must be retried later, because its pin would displace that of a task which may still be retried."""
    DROP = enum.auto()
    """The task is no longer stored, because it was completed or cancelled. It must not run."""


class _Known:
    """This node's bookkeeping for the deduplication records (pins) in one opaque state.

    Attributes:
        mark: the latest mark that this node has seen in the state. The mark changes whenever pins are dropped.
        catch_up: the number of the catch-up round that this node began when it saw the mark. 0 if that round has ended,
            or if this node wrote the mark.
        released: the pins that may be dropped, because a majority has the removal of their tasks.
        swept_ns: when the pins were last checked for orphans; None if never.
        full_until_ns: until when the state is taken to have no pin that may be displaced.
    """

    __slots__ = ("catch_up", "full_until_ns", "mark", "released", "swept_ns")

    def __init__(self) -> None:
        self.mark = _NO_MARK
        self.catch_up = 0
        self.released: set[bytes] = set()
        self.swept_ns: int | None = None
        self.full_until_ns = 0


class TaskPins:
    """Keeps opaque states from applying a durable task twice, by storing a hash of the task (a *pin*) in the state."""

    def __init__(self, kernel: Kernel, work: StoredWork) -> None:
        self._kernel = kernel
        self._work = work
        self._known: OrderedDict[EntryKey, _Known] = OrderedDict()

    def admission(self, activation: Activation, guard: TaskGuard, pins: bytes) -> Admission:
        """Decides whether a durable task may run, given the deduplication records (`pins`) in the target's state.

        The activation must hold a ballot.
        """
        assert activation.key is not None
        if _contains(pins, guard.pin):
            return Admission.SKIP
        if _contains(pins, routed_pin(guard.pin)):
            return Admission.RESUME if guard.is_open() else Admission.DROP
        if len(pins) > PINS_MAX * _PIN_BYTES and not self._has_room(self._of(activation.key), pins):
            return Admission.FULL
        if not self._has_removals(activation.key, pins[:_MARK_BYTES] or _NO_MARK):
            return Admission.WAIT
        return Admission.RUN if guard.is_open() else Admission.DROP

    def release(self, state: EntryKey, pin: bytes) -> None:
        """Marks the deduplication record (`pin`) of a finished durable call or message as no longer needed.

        The record is dropped from the state when the actor applies its next durable call or message.
        """
        self._of(state).released.update((pin, routed_pin(pin)))

    def updated(self, state: EntryKey, guard: TaskGuard, pins: bytes, stamp: bytes) -> bytes:
        """Returns a state's deduplication records (pins) after it has applied a task.

        The task's pin is added. Three kinds of pins are dropped: released pins, old pins whose tasks can no longer
        exist anywhere, and one that makes room at `PINS_MAX`. The caller must write the result, because the list of
        released pins is cleared.

        Args:
            stamp: the write's ballot and number. If pins are dropped, a hash of it is stored to signal that.
        """
        known, now_s = self._of(state), self._kernel.wall_ms // 1_000
        mark = pins[:_MARK_BYTES] or _NO_MARK
        before = _split(pins)
        remaining = [pin for pin in before if pin[_SECOND_BYTES:] not in known.released] if known.released else before
        known.released.clear()
        now_ns = self._kernel.now_ns
        is_due = known.swept_ns is None or now_ns >= known.swept_ns + _SWEEP_NS
        if remaining and is_due and self._is_old(remaining[0]) and self._kernel.lease.is_whole_for(ORPHAN_S * 10**9):
            known.swept_ns = now_ns
            remaining = [pin for pin in remaining if not self._is_orphan(pin)]
        if len(remaining) >= PINS_MAX:
            remaining = self._with_room(remaining)
        if len(remaining) < len(before):
            known.mark = mark = blake2b(stamp, digest_size=_MARK_BYTES).digest()
        return b"".join([mark, *remaining, now_s.to_bytes(_SECOND_BYTES + 1, "big")[1:], guard.pin])

    def _has_room(self, known: _Known, pins: bytes) -> bool:
        """Whether a state with `PINS_MAX` pins can drop one. A search that fails is repeated only after a while."""
        if known.released:
            return True
        now_ns = self._kernel.now_ns
        if now_ns >= known.full_until_ns and self._displaceable(_split(pins)) is None:
            known.full_until_ns = now_ns + _FULL_NS
        return now_ns >= known.full_until_ns

    def _with_room(self, pins: list[bytes]) -> list[bytes]:
        """Displaces pins until one more fits. The pseudo-pin takes the place of the first that was not an orphan."""
        remaining = [pin for pin in pins if not pin.endswith(_DISPLACED)]
        displaced = [pin for pin in pins if pin.endswith(_DISPLACED)]
        while remaining and len(remaining) + len(displaced) >= PINS_MAX:
            pin = self._displaceable(remaining) or remaining[0]
            remaining.remove(pin)
            if not self._is_orphan(pin):
                displaced = [max([pin[:_SECOND_BYTES] + _DISPLACED, *displaced])]
        return [*displaced, *remaining]

    def _displaceable(self, pins: list[bytes]) -> bytes | None:
        """Returns the oldest pin that is an orphan or a dead letter's, or None."""
        for pin in pins:
            name = pin[_SECOND_BYTES:]
            if self._work.is_dead_letter(routed_pin(name)) or self._work.is_dead_letter(name) or self._is_orphan(pin):
                return pin
        return None

    def _is_orphan(self, pin: bytes) -> bool:
        name = pin[_SECOND_BYTES:]
        if name == _DISPLACED or not self._is_old(pin):
            return False
        return not (self._work.can_run(name) or self._work.can_run(routed_pin(name)))

    def _is_old(self, pin: bytes) -> bool:
        # A time in the future comes from a wrong clock, and must not keep the pin until then.
        return abs(self._kernel.wall_ms // 1_000 - int.from_bytes(pin[:_SECOND_BYTES], "big")) > ORPHAN_S

    def _has_removals(self, state: EntryKey, mark: bytes) -> bool:
        """Whether this node knows of the completion of all tasks that the state no longer lists as applied.

        Until it does, the node might run such a task again. `mark` changes whenever the state drops a task from that
        list. On a new mark, this starts a catch-up with a majority, and returns False until it has ended.
        """
        if mark == _NO_MARK:
            return True
        known, lease = self._of(state), self._kernel.lease
        if known.mark != mark:
            known.mark, known.catch_up = mark, lease.begin_catch_up()
        if known.catch_up and lease.has_caught_up(known.catch_up):
            known.catch_up = 0
        return not known.catch_up

    def _of(self, state: EntryKey) -> _Known:
        known = self._known.get(state)
        if known is None:
            known = self._known[state] = _Known()
            if len(self._known) > STATES_MAX:
                self._known.popitem(last=False)
        self._known.move_to_end(state)
        return known


def pin_of(task: EntryKey) -> bytes:
    """Returns a task's *pin*: the hash of its key, which a state stores to record that it has applied the task."""
    if (ancestry := ancestry_in(task.key)) is not None:
        return ancestry.pin
    text = f"{task.system}\0{task.key}".encode("utf-8", "surrogatepass")
    return blake2b(text, digest_size=_PIN_BYTES - _SECOND_BYTES).digest()


def routed_pin(pin: bytes) -> bytes:
    """Returns the pin that is stored instead of `pin` if the task's turn has a pipe or forward (`pending_routes`)."""
    return pin[::-1]


def pinned_owners(pins: bytes) -> list[bytes]:
    """Returns the tasks that a state's pins may stand for. A pin does not show whether it is a `routed_pin`."""
    names = [pin[_SECOND_BYTES:] for pin in _split(pins) if not pin.endswith(_DISPLACED)]
    return [*names, *map(routed_pin, names)]


def has_room_for(pins: bytes, count: int) -> bool:
    """Whether a state can take this many further pins without displacing one."""
    return len(pins) // _PIN_BYTES + count < PINS_MAX


def may_have_displaced(pins: bytes, due_ms: int) -> bool:
    """Whether a state may have applied a dead letter that was due at this time, and has displaced its pin since."""
    if pins[_MARK_BYTES + _SECOND_BYTES : _MARK_BYTES + _PIN_BYTES] != _DISPLACED:
        return False
    # The margin allows for the difference between the clocks of the task's sender and of the actor's node.
    return due_ms // 1_000 <= int.from_bytes(pins[_MARK_BYTES : _MARK_BYTES + _SECOND_BYTES], "big") + ORPHAN_S


def _split(pins: bytes) -> list[bytes]:
    return [pins[start : start + _PIN_BYTES] for start in range(_MARK_BYTES, len(pins), _PIN_BYTES)]


def _contains(pins: bytes, wanted: bytes) -> bool:
    index = pins.find(wanted, _MARK_BYTES)
    while index >= 0 and (index - _MARK_BYTES) % _PIN_BYTES != _SECOND_BYTES:
        index = pins.find(wanted, index + 1)
    return index >= 0

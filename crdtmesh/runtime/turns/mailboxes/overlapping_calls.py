"""Decides when a call of a concurrent actor may start.

The actor's activation keeps the mailbox and runs the init action. Each call then runs in a temporary activation
(`Turns.dispatch_concurrent`), and holds one of its host's slots until the handler has really ended. All actions and
all instances of a declared actor share the slots (`CallSlots`). Jobs have their own.

Three kinds of turn need no slot:

- A message for an ordered subscriber. It runs in the actor's own activation, one at a time.
- A step of a stream, because an idle stream would hold its slot for hours.
- A nested call from a handler that holds a slot, on any node. If such handlers held all slots, none could end.

The response streams of any other stateless actor overlap in the same way (`open_streams`). That actor has no slots.
"""

from collections.abc import Iterator, Sequence
from hashlib import blake2b
from typing import Final

from crdtmesh.common.call_metadata import STREAM_METADATA, WAITING_METADATA
from crdtmesh.runtime.address import declared_as
from crdtmesh.runtime.kernel.kernel import Kernel
from crdtmesh.runtime.messages import CallExtra
from crdtmesh.runtime.model.objects import Activation, Turn
from crdtmesh.runtime.model.phases import Phase, TurnKind
from crdtmesh.runtime.origins import Origin

CALLS: Final = ""
"""Stands for the action in the key of `Host.concurrent`, so that calls do not count toward the limit of jobs."""


def overlaps(activation: Activation, turn: Turn) -> bool:
    """Whether a turn of this activation runs beside the actor's other calls."""
    has_own_queue = activation.key is None and activation.host.keeps_state and turn.is_stream_step
    is_call = (activation.slots is not None or has_own_queue) and turn.kind is TurnKind.HANDLER
    return is_call and turn.action not in activation.definition.in_order


def are_running(activation: Activation) -> bool:
    """Whether an activation has overlapping calls that can be waited for, which excludes response streams."""
    return any(not turn.is_stream_step for turn in activation.overlapping.values())


def may_release(activation: Activation) -> bool:
    """Whether the host may drop an actor's object. That drops its queue, where a step waits if it does not stream."""
    return activation.slots is not None or not activation.overlapping


def is_reentrant(kernel: Kernel, activation: Activation, turn: Turn) -> bool:
    """Whether a handler of the same declared actor waits for the turn, directly or through other actors.

    That handler may run at any host of any node, because two full hosts could otherwise wait for each other.
    """
    waiting = turn.metadata.get(WAITING_METADATA, "").split()
    if not waiting:
        return False
    tag = _tag_of(activation)
    return tag in waiting or tag in set(_local_tags(kernel, waiting))  # a compiled generator does not support `in`


def with_waiting_actors(kernel: Kernel, extra: CallExtra | None) -> CallExtra | None:
    """Returns the optional fields of a call for a peer, with a tag for each concurrent actor that waits for it here.

    The peer cannot look up this node's turns. Hosts pass the tags on with the chain of waiting turns.
    """
    if extra is None or WAITING_METADATA not in extra.metadata:
        return extra
    waiting = extra.metadata[WAITING_METADATA].split()
    tags = sorted(set(_local_tags(kernel, waiting)) - set(waiting))
    if not tags:
        return extra
    # The chain must still end with the turn that makes the call.
    return extra._replace(metadata={**extra.metadata, WAITING_METADATA: " ".join([*tags, *waiting])})


def _local_tags(kernel: Kernel, waiting: Sequence[str]) -> Iterator[str]:
    """Yields the actor's tag for each overlapping call of this node in a chain of waiting turns."""
    run = kernel.replica.replica_id.hex()
    for each in waiting:
        node, _, number = each.partition("/")
        is_local = node == run and number.isdecimal() and len(number) < 20
        caller = kernel.live.get(int(number)) if is_local else None
        own = None if caller is None else caller.activation
        if own is not None and own.parent is not None and own.slots is not None:
            yield _tag_of(own)


def _tag_of(activation: Activation) -> str:
    """Returns the word that stands for a declared actor in a chain. It is a hash, because names may have spaces."""
    name = str(declared_as(activation.definition.address)).encode("utf-8", "surrogatepass")
    return "@" + blake2b(name, digest_size=8).hexdigest()


def needs_slot(kernel: Kernel, activation: Activation, turn: Turn) -> bool:
    """Whether an overlapping turn counts toward the limit of its host."""
    return turn.extra is None or not (STREAM_METADATA in turn.metadata or is_reentrant(kernel, activation, turn))


def awaits_init(activation: Activation) -> bool:
    """Whether the init action is in flight."""
    return bool(activation.in_flight) and activation.in_flight[0].kind is TurnKind.OWN


def must_wait(activation: Activation, turn: Turn, *, is_counted: bool) -> bool:
    """Whether an overlapping turn must stay in the mailbox. If it lacks a slot, the activation is queued for one."""
    if awaits_init(activation):
        return True
    prefetch = activation.definition.prefetch
    if prefetch and turn.origin is Origin.TASK:
        held = [each for each in activation.overlapping.values() if each.origin is Origin.TASK]
        if len(held) >= prefetch:
            return True
    slots = activation.slots
    if is_counted and slots is not None and slots.is_full:
        slots.waiting[activation] = None
        return True
    return False


def started(activation: Activation, turn: Turn, *, is_counted: bool) -> None:
    """Records that an overlapping turn was dispatched in a temporary activation."""
    own = turn.activation
    assert own is not None
    own.parent = activation
    own.is_provisional = activation.is_provisional
    activation.overlapping[own] = turn
    if turn.is_stream_step:
        own.host.step_count += 1
    slots = activation.slots
    if is_counted and slots is not None:
        own.paces = slots.paces
        slots.running[own] = turn
        slots.waiting.pop(activation, None)


def ended(own: Activation, parent: Activation, now_ns: int) -> Iterator[Activation]:
    """Frees the slot of a temporary activation. Yields the activations whose mailbox the caller must resume.

    Instances get the free slots in turn, so that a busy instance does not starve the others.
    """
    slots, concurrent = parent.slots, own.host.concurrent
    key = declared_as(own.definition.address), CALLS
    concurrent[key].remove(own)
    if not concurrent[key]:
        del concurrent[key]
    if parent.overlapping.pop(own).is_stream_step:
        own.host.step_count -= 1
    parent.used_ns = now_ns
    if slots is not None:
        slots.running.pop(own, None)
        if not slots.waiting:  # the pace is measured only while calls wait for a slot
            slots.paces.since_ns = 0
        while slots.waiting and not slots.is_full:
            waiting, _ = slots.waiting.popitem(last=False)
            yield waiting
    if parent.mailbox and parent.phase is Phase.ACTIVE:
        yield parent

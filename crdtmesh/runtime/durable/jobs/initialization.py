"""Runs an actor's `init` action on a host before the host gets the actor's jobs.

A job runs in a temporary activation, which does not call `init`. In the host, however, it uses the same object as the
actor's other calls, and needs what `init` has set up. Each host that runs jobs therefore also gets an ordinary
activation of the actor, which starts with `init`. Actors without an `init` action need no such activation.
"""

from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.durable.jobs.records import Kind
from crdtmesh.runtime.kernel.kernel import Kernel
from crdtmesh.runtime.model.objects import Host, Turn
from crdtmesh.runtime.model.phases import TurnKind, TurnPhase
from crdtmesh.runtime.routing.lifecycle import Lifecycle


class Initialization:
    """Starts `init` for jobs, and tracks which job queues wait for it."""

    def __init__(self, kernel: Kernel, lifecycle: Lifecycle) -> None:
        self._kernel = kernel
        self._lifecycle = lifecycle
        self._awaited: dict[tuple[Kind, Turn], None] = {}

    def prepare(self, kind: Kind, host: Host) -> bool:
        """Activates a job's actor on a host if it has an `init` action. Returns True if the job may start now."""
        definition, now_ns = host.definition(kind[0]), self._kernel.now_ns
        if definition.init_action is None:
            return True
        activation = self._lifecycle.consumer(definition, host, now_ns=now_ns)
        if activation is None:
            return False
        activation.used_ns = now_ns
        turn = pending_init(host, kind[0])
        if turn is not None:
            self._awaited[kind, turn] = None
        return turn is None

    def take_ended(self) -> list[Kind]:
        """Returns the (actor, action) pairs whose jobs have waited for an `init` turn that has now ended."""
        if not self._awaited:
            return []
        ended = [each for each in self._awaited if each[1].phase is TurnPhase.DONE]
        for each in ended:
            del self._awaited[each]
        return [kind for kind, _ in ended]


def pending_init(host: Host, actor: ActorAddress) -> Turn | None:
    """Returns the `init` turn of a stateless actor that a host has yet to finish, or None."""
    activation = host.activations.get(actor)
    if activation is None or activation.is_idle:
        return None
    first = (activation.in_flight or activation.mailbox)[0]
    return first if first.kind is TurnKind.OWN else None

"""Warns when calls or messages reach an action with a rate, which limits only jobs."""

from crdtmesh.runtime.address import ActorAddress, declared_as
from crdtmesh.runtime.definition import StateKind
from crdtmesh.runtime.events import RateIgnored
from crdtmesh.runtime.kernel.kernel import Kernel
from crdtmesh.runtime.model.objects import Activation


class RateAdvice:
    """Reports each declared action once. The SDKs themselves warn of a rate on an actor with a state."""

    def __init__(self, kernel: Kernel) -> None:
        self._kernel = kernel
        self._reported: set[tuple[ActorAddress, str]] = set()

    def call_arrived(self, activation: Activation, action: str) -> None:
        """Handles a turn that is not a job, for an actor that has a rate for any of its actions."""
        actor = declared_as(activation.definition.address)
        is_limited = activation.state is StateKind.NONE and action in dict(activation.definition.rates)
        if is_limited and (actor, action) not in self._reported:
            self._reported.add((actor, action))
            message = (
                f"actor {actor}: the rate of {action} has no effect on its calls, messages and schedules, "
                "because it limits only jobs; submit the action as a job"
            )
            self._kernel.emit(RateIgnored(actor, (activation.host.id,), message))

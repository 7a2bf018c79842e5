"""Planted bugs that leave a step out of the start or the stop of `Node`."""

from collections.abc import Sequence

from crdtmesh.node.rights import counter_rights
from crdtmesh.node.store_outages import Health
from crdtmesh.node.voting.chooser import Chooser
from simulations.outages.stories import queue_moves_and_returns
from simulations.planted.patching import Patch
from simulations.planted.replication import Planted
from simulations.voters.stops import only_voter_stops


async def _skip(*_: object, **__: object) -> None:
    """Replaces a step that only `Node` calls."""


def drain_without_transferring_rights(patch: Patch) -> None:
    """Violates: a node that stops in order leaves its stock to the running voters."""
    patch.setattr(counter_rights, "transfer_rights", _skip)


def drain_without_handing_over_the_vote(patch: Patch) -> None:
    """Violates: under `voters_max`, a stopping voter waits until a running node has its vote."""
    patch.setattr(Chooser, "hand_over", _skip)


def start_without_the_health_check(patch: Patch) -> None:
    """Violates: every node watches its store, and steps aside while that does not work."""
    patch.setattr(Health, "run", _skip)


PLANTED: Sequence[Planted] = (
    Planted(drain_without_transferring_rights, history=only_voter_stops),
    Planted(drain_without_handing_over_the_vote, history=only_voter_stops),
    Planted(start_without_the_health_check, history=queue_moves_and_returns),
)
"""The bugs of this module."""

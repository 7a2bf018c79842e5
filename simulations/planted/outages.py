"""Planted bugs in the rule for a node whose store does not work."""

import math
from collections.abc import Sequence

from crdtmesh.node import store_outages
from crdtmesh.node.store_outages import Health
from simulations.outages import stories
from simulations.planted.patching import Patch
from simulations.planted.replication import Planted


def keep_quiet_about_a_hanging_disk(patch: Patch) -> None:
    """Violates: a node whose store does not work announces that, so that its peers take over."""
    patch.setattr(store_outages, "ANNOUNCE_AFTER_S", math.nan)


def take_over_without_testing_the_own_store(patch: Patch) -> None:
    """Violates: a peer takes over only if its own store works."""

    async def pass_at_once(self: Health) -> None:
        self._has_passed_test = True

    patch.setattr(Health, "_test_store", pass_at_once)


def forget_a_shared_outage_at_once(patch: Patch) -> None:
    """Violates: after an outage of all stores, each node gives the others time to recover."""
    patch.setattr(store_outages, "RECOVERY_S", 0.0)


PLANTED: Sequence[Planted] = (
    Planted(forget_a_shared_outage_at_once, history=stories.shared_outage_moves_nothing),
    Planted(keep_quiet_about_a_hanging_disk, history=stories.queue_moves_and_returns),
    Planted(take_over_without_testing_the_own_store, history=stories.idle_peer_with_a_hanging_disk_takes_nothing_over),
)
"""The bugs of this module."""

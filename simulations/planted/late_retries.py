"""Planted bugs of late retries: each disables a rule of `crdtmesh.runtime.turns.deduplication.deduplication`."""

from collections.abc import Sequence

from crdtmesh.runtime.durable.delivery.open_work import OpenWork
from crdtmesh.runtime.effects.route_runner import RouteRunner
from crdtmesh.runtime.turns.deduplication.deduplication import RUN, Deduplication
from crdtmesh.runtime.turns.deduplication.pending_routes import PendingRoutes
from simulations.planted.patching import Patch
from simulations.planted.replication import Planted
from simulations.tasks import late_retries


def ignore_dead_letters(patch: Patch) -> None:
    """Violates: the records of a dead letter are kept, because an operator can run it again."""
    patch.setattr(OpenWork, "_dead_letter_changed", lambda self, key: None)


def route_without_an_id(patch: Patch) -> None:
    """Violates: a single-writer actor applies stored work once, also if a stateless actor has passed it on."""
    patch.setattr(PendingRoutes, "_id_after_stateless", lambda self, turn, call: "")


def fail_a_route_without_a_host(patch: Patch) -> None:
    """Violates: the pipe or forward of stored work waits for a host of its target, and uses no attempt."""
    patch.setattr(RouteRunner, "_wait_for", lambda self, route, failure: None)


def run_a_displaced_route(patch: Patch) -> None:
    """Violates: a route ends as `unknown` if a single-writer actor may have applied it and no longer has its id."""
    patch.setattr(Deduplication, "_find_displaced_route", lambda self, turn, key, lineage: RUN)


PLANTED: Sequence[Planted] = (
    Planted(fail_a_route_without_a_host, history=late_retries.target_has_no_host),
    Planted(ignore_dead_letters, history=late_retries.work_is_retried_after_the_window),
    Planted(route_without_an_id, history=late_retries.work_is_retried_after_the_window),
    Planted(run_a_displaced_route, history=late_retries.client_retries_at_a_busy_target),
)
"""The bugs of this module."""

"""Faults that generated applications have found, planted again. The program of each must still catch it."""

from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from typing import NamedTuple
from unittest import mock

import pytest

from crdtmesh.replication.streams import removal
from crdtmesh.runtime import wiring
from crdtmesh.runtime.durable.calls.scheduled_calls import ScheduledCalls
from crdtmesh.runtime.kernel.kernel import Kernel
from crdtmesh.runtime.standing.view import StandingView
from crdtmesh.runtime.turns.deduplication.late_attempts import LateAttempts
from crdtmesh.runtime.turns.deduplication.pending_routes import PendingRoutes
from crdtmesh.runtime.turns.deduplication.released_holds import ReleasedHolds
from crdtmesh.runtime.turns.mailboxes import event_pipeline
from simulations.planted import offline


class Bug(NamedTuple):
    """A planted bug, and the name of the program in `regressions` that catches it."""

    plant: Callable[[], AbstractContextManager[object]]
    regression: str


def event_id_has_the_ballot() -> AbstractContextManager[object]:
    return mock.patch.object(event_pipeline, "extra_for_host", lambda replica, state, turn: turn.extra)


def expiry_ignores_open_work() -> AbstractContextManager[object]:
    return mock.patch.object(wiring, "is_needed", return_value=False)


def route_of_a_nested_call_has_no_id() -> AbstractContextManager[object]:
    return mock.patch.object(PendingRoutes, "_id_after_nested", return_value="")


def late_attempt_always_runs() -> AbstractContextManager[object]:
    return mock.patch.object(LateAttempts, "is_open", return_value=True)


@contextmanager
def route_of_finished_work_is_new() -> Iterator[None]:
    with late_attempt_always_runs(), mock.patch.object(ReleasedHolds, "has", return_value=False):
        yield


def calls_are_ordered_by_their_names() -> AbstractContextManager[object]:
    return mock.patch.object(ScheduledCalls, "write_time_of", return_value=0)


def returning_node_trusts_its_copy() -> AbstractContextManager[object]:
    return mock.patch.object(StandingView, "permits", return_value=True)


@contextmanager
def work_never_expires() -> Iterator[None]:
    with pytest.MonkeyPatch.context() as patch:
        offline.never_expire_work(patch)
        yield


def per_node_work_waits_for_the_lease() -> AbstractContextManager[object]:
    return mock.patch.object(Kernel, "may_run_per_node_work", lambda kernel: kernel.lease.is_current)


@contextmanager
def import_overwrites_edits() -> Iterator[None]:
    with pytest.MonkeyPatch.context() as patch:
        offline.overwrite_kept_rows(patch)
        yield


def removal_leaves_no_mark() -> AbstractContextManager[object]:
    return mock.patch.object(removal, "_marking", return_value=[])


BUGS = (
    Bug(import_overwrites_edits, "row_is_edited_on_both_sides"),
    Bug(removal_leaves_no_mark, "stream_is_trimmed_on_one_side"),
    Bug(work_never_expires, "call_expires_in_a_pause"),
    Bug(per_node_work_waits_for_the_lease, "per_node_call_runs_in_a_partition"),
    Bug(returning_node_trusts_its_copy, "returning_node_keeps_spawns_and_messages"),
    Bug(calls_are_ordered_by_their_names, "durable_calls_of_a_turn_start_in_order"),
    Bug(event_id_has_the_ballot, "event_keeps_its_id_after_a_restart"),
    Bug(expiry_ignores_open_work, "expired_instance_keeps_the_pin_of_a_waiting_route"),
    Bug(route_of_a_nested_call_has_no_id, "route_behind_a_nested_call_is_applied_once"),
    Bug(route_of_finished_work_is_new, "route_of_finished_work_is_applied_once"),
    Bug(late_attempt_always_runs, "late_attempt_is_refused_after_a_restart"),
)

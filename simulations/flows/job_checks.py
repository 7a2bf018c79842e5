"""Checks of the guarantees of jobs against their history. Each yields one sentence for each violation."""

from collections.abc import Iterator
from itertools import pairwise
from typing import Final

from crdtmesh.runtime.durable.jobs.attempts import HOST_LOSSES_MAX
from crdtmesh.testing.cluster.world.scheduler import SECOND_NS
from simulations.flows.job_history import ATTEMPTS, CANCELLED, Order

NOTICE_NS: Final = 5 * SECOND_NS
"""How long a change may take to reach a handler: a commit, a network hop and the host's processing."""


def one_outcome(order: Order) -> Iterator[str]:
    """The first outcome that is reported is final, until an operator retries the job."""
    for number, first in enumerate(order.reports):
        if first.is_provisional:
            continue
        for later in order.reports[number + 1 :]:
            if later.generation == first.generation and later.outcome != first.outcome and not later.is_provisional:
                yield f"{order.id} was {first.outcome!r} at {first.node}, then {later.outcome!r} at {later.node}"
                return


def justified_outcomes(order: Order) -> Iterator[str]:
    """Every outcome has a cause in the history."""
    returned = {each.serial for each in order.executions if each.has_returned}
    for report in order.reports:
        if report.generation and not order.is_retried:
            yield f"{order.id} was started again, without a retry"
        causes = {
            CANCELLED: order.is_cancelled,
            "timeout": order.timeout_ms > 0,
            "handler_error": order.failures > 0 and (order.timeout_ms > 0 or order.failures >= ATTEMPTS),
            # A host may be lost before the handler has begun, so only `poison_is_isolated` counts the losses.
            "host_lost": True,
        }
        if not (report.outcome in returned if isinstance(report.outcome, int) else causes.get(report.outcome)):
            yield f"{order.id} was {report.outcome!r} at {report.node}, without a cause"
            return


def poison_is_isolated(order: Order) -> Iterator[str]:
    """If only poison jobs crash hosts, a healthy job is blamed only after repeatedly being a crash's only suspect."""
    lost = sum(not each.ended_ns for each in order.executions)
    if not order.is_poison and lost <= HOST_LOSSES_MAX and any(each.outcome == "host_lost" for each in order.reports):
        yield f"healthy {order.id} became a dead letter after {lost} crashes that other jobs had caused"


def no_start_after_the_end(order: Order) -> Iterator[str]:
    """A node with a majority does not start a job whose result has been reported."""
    done = next((each for each in order.reports if isinstance(each.outcome, int) and not each.is_provisional), None)
    for execution in order.executions:
        if done is not None and execution.began_ns > done.at_ns + NOTICE_NS and not execution.was_isolated:
            yield f"{order.id} began on {execution.node} after {done.node} had reported its result"


def one_execution_at_a_time(order: Order) -> Iterator[str]:
    """Two executions overlap only if their nodes had no link, or if one of the nodes had no majority."""
    for number, later in enumerate(order.executions):
        for earlier in order.executions[:number]:
            is_told = earlier.node == later.node or (earlier.node in later.linked and not later.was_isolated)
            if is_told and earlier.ended_ns > later.began_ns + NOTICE_NS and not earlier.was_isolated:
                yield f"{order.id} began on {later.node} and continued on {earlier.node}, although the two were linked"


def healthy_owners_keep_their_jobs(order: Order) -> Iterator[str]:
    """A running job moves to another node only if a node with a majority has lost contact with its owner."""
    if order.timeout_ms or order.is_cancelled or len(order.submitted_at) > 1:
        return
    for earlier, later in pairwise(order.executions):
        is_excused = earlier.was_suspected or earlier.was_isolated or later.was_isolated
        if earlier.is_interrupted and earlier.node != later.node and not is_excused:
            yield f"{order.id} was taken from healthy {earlier.node}, and began again on {later.node}"


def no_repeat_without_faults(order: Order) -> Iterator[str]:
    """Without faults, a job runs again only after an error or a timeout of its own."""
    if order.timeout_ms:
        return
    for earlier, later in pairwise(order.executions):
        if earlier.has_returned or not earlier.ended_ns or earlier.ended_ns > later.began_ns:
            yield f"{order.id} ran on {earlier.node}, and again on {later.node}"
            return
    if len(order.executions) > order.failures + 1 or (len(order.executions) > ATTEMPTS and not order.is_retried):
        yield f"{order.id} ran {len(order.executions)} times"

"""The retry decision: the defaults of each kind of task, and policies that actions declare."""

import pytest

from crdtmesh.common.retry_policy import RetryPolicy, checked_policy, parse_policies, policies_text
from crdtmesh.runtime.durable.tasks.retry import CALL_DEFAULTS, JOB_DEFAULTS, MESSAGE_DEFAULTS, Retry, decide
from crdtmesh.runtime.errors import ErrorCode, Outcome
from crdtmesh.runtime.messages import CallFailure
from tests.unit.crdtmesh.runtime.mesh import raised

RAISED = CallFailure(0, ErrorCode.HANDLER_ERROR, Outcome.NOT_APPLIED, "it broke")
HOST_LOST = CallFailure(0, ErrorCode.HOST_LOST, Outcome.UNKNOWN, "")
NO_HOST = CallFailure(0, ErrorCode.NO_HOST, Outcome.NOT_APPLIED, "")


def pauses_s(defaults, declared, failure, name="task"):
    found = []
    while (retry := decide(defaults, declared, failure, attempts=len(found), age_ms=0, name=name)) is not None:
        assert len(found) + 1 == retry.attempts
        found.append(retry.delay_ns / 1e9)
    return found


def test_defaults_retry_interruptions_and_only_messages_retry_errors() -> None:
    assert ([], [5] * 8) == (pauses_s(CALL_DEFAULTS, None, RAISED), pauses_s(CALL_DEFAULTS, None, HOST_LOST))
    assert ([], [5] * 2) == (pauses_s(JOB_DEFAULTS, None, RAISED), pauses_s(JOB_DEFAULTS, None, HOST_LOST))
    assert [1, 2, 4, 8, 16, 32, 64, 128] == pauses_s(MESSAGE_DEFAULTS, None, RAISED)


def test_transient_failure_costs_no_attempt() -> None:
    assert Retry(5_000_000_000, 8) == decide(CALL_DEFAULTS, None, NO_HOST, attempts=8, age_ms=10**12, name="")


def test_declared_policy_doubles_up_to_its_maximum_with_jitter() -> None:
    policy = RetryPolicy(6, 1_000, 5_000)
    first, second = (pauses_s(CALL_DEFAULTS, policy, RAISED, name) for name in "ab")
    assert first != second
    assert all(0.75 * most <= pause <= most for pause, most in zip(first, (1, 2, 4, 5, 5), strict=True))


@pytest.mark.parametrize(
    "failure", [raised("no", refusal='{"reason": "sold_out", "values": {}}'), raised("KeyError", is_final=True)]
)
def test_declared_policy_skips_refusals_and_excluded_errors(failure) -> None:
    assert [] == pauses_s(MESSAGE_DEFAULTS, RetryPolicy(5, 1, 1), failure)


def test_single_attempt_still_survives_a_lost_host() -> None:
    assert 8 == len(pauses_s(CALL_DEFAULTS, RetryPolicy(1, 1, 1), HOST_LOST))


@pytest.mark.parametrize("values", [(0, 1, 1), (True, 1, 1), (2, -1, 1), (2, 5, 4), (2, 1.5, 2)])
def test_policy_out_of_range_is_refused(values) -> None:
    with pytest.raises(ValueError, match="must be"):
        checked_policy(*values)


def test_policies_survive_the_registration_tag() -> None:
    policies = {"charge": RetryPolicy(5, 1_000, 300_000)}
    assert policies == dict(parse_policies(policies_text(policies)))


def test_full_disk_at_the_actors_node_costs_no_attempt() -> None:
    full = CallFailure(0, ErrorCode.STORAGE_FAILED, Outcome.NOT_APPLIED, "")
    assert Retry(5_000_000_000, 0) == decide(CALL_DEFAULTS, None, full, attempts=0, age_ms=0, name="")

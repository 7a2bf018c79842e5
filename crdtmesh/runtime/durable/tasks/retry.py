"""The retry decision for durable calls, messages and jobs: exponential backoff with jitter, then a dead letter.

A *transient* failure, such as a missing host or a full mailbox, changed nothing and is retried without limit. An
unknown action, or work that the host cannot read, is retried for `UPGRADE_MS_MAX`. Every other failure is an *attempt*,
which counts toward the policy's limit, unless the handler has asked for its retry time. A task whose pipe or forward
waits for its target (`turns.deduplication.waiting_routes`) is retried as a direct call of that target would be.
"""

from hashlib import blake2b
from typing import Final, NamedTuple

from crdtmesh.common.retry_policy import RETRY_AFTER, RetryPolicy
from crdtmesh.runtime.errors import TRANSIENT, ErrorCode, Outcome
from crdtmesh.runtime.kernel.expiring_work import is_expiry
from crdtmesh.runtime.messages import CallFailure
from crdtmesh.runtime.refusals import is_rights_unreachable, refusal_value
from crdtmesh.runtime.turns.deduplication.retried_requests import is_ambiguous
from crdtmesh.runtime.turns.deduplication.waiting_routes import Wait, is_unreadable, wait_in

MS_NS: Final = 1_000_000

TRANSIENT_DELAY_MS: Final = 5_000
"""The pause before a task is retried after a transient failure, such as a missing host.

For calls and messages, the pause ends early if a host connects or leaves.
"""

UPGRADE_MS_MAX: Final = 24 * 3_600_000
"""How long after its due time a task is retried if its host lacks the action, or cannot read the task.

The host may still run an older release of the actor. A day covers a rolling upgrade that pauses overnight.
"""

POSTPONED_MS_MAX: Final = 24 * 3_600_000
"""The most that a task's handler may postpone it in total. Such retries use no attempt, so nothing else ends them."""

POSTPONED_MS_MIN: Final = 100
"""The shortest delay that a handler gets, so that `Retry-After: 0` causes no busy loop and counts toward the total."""

UNREADABLE_PREFIX: Final = "unreadable: "
"""Starts the stored reason of a task that its host could not read, in place of an error code."""

ABSENT_DELAY_MS_MAX: Final = 300_000
"""The longest pause of a task whose pipe or forward waits for a host. It ends early if a host connects.

The pause grows with the task's age, because each retry activates the first actor.
"""

_INTERRUPTED: Final = frozenset({ErrorCode.HOST_LOST, ErrorCode.PEER_LOST, ErrorCode.STORAGE_FAILED, ErrorCode.TIMEOUT})


class Defaults(NamedTuple):
    """How one kind of task (calls, messages or jobs) is retried if its action declares no retry policy.

    Attributes:
        policy: the number of attempts and the backoff.
        interruptions: the errors that are retried if the outcome is unknown. Delivery is at least once, so they get at
            least `policy.attempts` attempts, even if the action declares fewer.
        retries_errors: all other failures are retried too, even if the handler deliberately rejected the task.
        no_host_ms: the pause before a retry if the target had no host.
    """

    policy: RetryPolicy
    interruptions: frozenset[ErrorCode] = _INTERRUPTED
    retries_errors: bool = False
    no_host_ms: int = TRANSIENT_DELAY_MS


# By default, a call that reached its handler is retried only if it was interrupted, for example by the death of its
# host. The limit of nine attempts stops a call that crashes every host, and leaves room for a few ordinary restarts.
CALL_DEFAULTS: Final = Defaults(RetryPolicy(attempts=9, backoff_ms=5_000, max_backoff_ms=5_000, jitter=0.0))

# A message that fails is redelivered after 1, 2, 4 ... 128 seconds, and becomes a dead letter after about four minutes.
MESSAGE_DEFAULTS: Final = Defaults(
    RetryPolicy(attempts=9, backoff_ms=1_000, max_backoff_ms=128_000, jitter=0.0), retries_errors=True, no_host_ms=100
)

JOB_DEFAULTS: Final = Defaults(
    RetryPolicy(attempts=3, backoff_ms=5_000, max_backoff_ms=5_000, jitter=0.0), frozenset({ErrorCode.HOST_LOST})
)


class Retry(NamedTuple):
    """The decision to run a task again.

    Attributes:
        delay_ns: the pause before the next attempt.
        attempts: how many attempts count toward the policy's limit so far; unchanged after a transient failure.
        postponed_ms: the pause, if the handler has asked for it.
    """

    delay_ns: int
    attempts: int
    postponed_ms: int = 0


def decide(
    defaults: Defaults,
    declared: RetryPolicy | None,
    failure: CallFailure,
    *,
    attempts: int,
    age_ms: int,
    name: str,
    postponed_ms: int = 0,
) -> Retry | None:
    """Returns when to retry a failed task, or None if it becomes a dead letter.

    Args:
        defaults: the defaults for the task's kind.
        declared: the policy of its action, if it has one.
        failure: how this execution ended.
        attempts: how many earlier attempts count toward the policy's limit.
        age_ms: time since the task was due.
        name: identifies the task. The jitter is derived from it, so that the simulator stays deterministic.
        postponed_ms: the sum of the delays that the task's handler has asked for before.
    """
    if (asked_ms := _asked_delay_ms(failure)) is not None:
        return Retry(asked_ms * MS_NS, attempts, asked_ms) if postponed_ms + asked_ms <= POSTPONED_MS_MAX else None
    if (wait := wait_in(failure)) is not None:
        delay_ms = 0 if wait is Wait.BUSY else min(age_ms // 8, ABSENT_DELAY_MS_MAX)
        has_ended = wait is Wait.UNDECLARED and age_ms >= UPGRADE_MS_MAX
        return None if has_ended else Retry(max(delay_ms, TRANSIENT_DELAY_MS) * MS_NS, attempts)
    if failure.code is ErrorCode.UNKNOWN_ACTION:
        return Retry(TRANSIENT_DELAY_MS * MS_NS, attempts) if age_ms < UPGRADE_MS_MAX else None
    if is_transient(failure):
        delay_ms = defaults.no_host_ms if failure.code is ErrorCode.NO_HOST else TRANSIENT_DELAY_MS
        return Retry(delay_ms * MS_NS, attempts)
    # The last case is a route that no attempt can repeat.
    if is_expiry(failure) or is_ambiguous(failure) or (failure.code is ErrorCode.INVALID_REQUEST and failure.is_final):
        return None
    policy = declared or defaults.policy
    is_interrupted = failure.outcome is Outcome.UNKNOWN and failure.code in defaults.interruptions
    if is_interrupted or failure.lacks_host:
        limit = max(policy.attempts, defaults.policy.attempts)
    elif policy.retries_unreachable and is_rights_unreachable(failure):
        limit = policy.attempts  # only on request, because each attempt runs the whole handler again
    elif declared is not None:
        is_retried = failure.code in (ErrorCode.HANDLER_ERROR, ErrorCode.TIMEOUT)
        limit = declared.attempts if is_retried and not (failure.refusal or failure.is_final) else 0
    else:
        limit = policy.attempts if defaults.retries_errors else 0
    attempts += 1
    return Retry(backoff_ns(policy, attempts, name), attempts) if attempts < limit else None


def _asked_delay_ms(failure: CallFailure) -> int | None:
    delay_ms = refusal_value(failure, RETRY_AFTER, "delay_ms")
    return max(delay_ms, POSTPONED_MS_MIN) if type(delay_ms) is int else None


def waits_for_remote(failure: CallFailure) -> bool:
    """Whether a call for another mesh is retried without limit, although the same failure would count locally.

    The network between sites may break any number of times. The other mesh's policies and releases are changed by other
    people, perhaps days later.
    """
    if failure.outcome is Outcome.UNKNOWN:
        return failure.code in (ErrorCode.PEER_LOST, ErrorCode.DRAINING)
    return is_transient(failure) or failure.code in (ErrorCode.FORBIDDEN, ErrorCode.UNKNOWN_ACTION)


def is_transient(failure: CallFailure) -> bool:
    """Whether a failure changed nothing and was not caused by the task."""
    return failure.outcome is Outcome.NOT_APPLIED and failure.code in TRANSIENT


def backoff_ns(policy: RetryPolicy, attempts: int, name: str) -> int:
    """Returns the pause after this many failed attempts: doubled each time, capped, then shortened by the jitter."""
    delay_ms = min(policy.backoff_ms << min(attempts - 1, 64), policy.max_backoff_ms)
    digest = blake2b(f"{name}\0{attempts}".encode("utf-8", "surrogatepass"), digest_size=2).digest()
    return int(delay_ms * MS_NS * (1.0 - policy.jitter * int.from_bytes(digest, "big") / 0x10000))


def reason_of(failure: CallFailure) -> str:
    """Returns the text that lists of calls and dead letters show for a failure."""
    if is_unreadable(failure):
        return UNREADABLE_PREFIX + failure.message
    return f"{failure.code.name.lower()}: {failure.message}"

"""The retry policy that an action declares, and its encoding in a host's registration."""

import json
from collections.abc import Container, Mapping
from typing import Final, NamedTuple

ATTEMPTS_MAX: Final = 1_000_000
BACKOFF_MS_MAX: Final = 30 * 24 * 3_600_000

RETRY_AFTER: Final = "crdtmesh.retry_after"
"""The reason of the refusal with which a handler asks for a retry. Its value `delay_ms` says when."""


class RetryPolicy(NamedTuple):
    """Exponential backoff with jitter.

    Attributes:
        attempts: the most executions, including the first.
        backoff_ms: the pause after the first failed attempt. It doubles with each further attempt.
        max_backoff_ms: the longest pause.
        jitter: up to this fraction is taken off each pause, so that tasks which failed together do not retry together.
        retries_unreachable: a decrement of a bounded counter is retried if its rights are at an unreachable node.
    """

    attempts: int
    backoff_ms: int
    max_backoff_ms: int
    jitter: float = 0.25
    retries_unreachable: bool = False


def checked_policy(attempts: object, backoff_ms: object, max_backoff_ms: object) -> RetryPolicy:
    """Returns the policy with these values.

    Raises:
        ValueError: a value is out of range; the message names it.
    """
    if type(attempts) is not int or not 1 <= attempts <= ATTEMPTS_MAX:
        raise ValueError(f"attempts must be a whole number from 1 to {ATTEMPTS_MAX}, got {attempts!r:.64}")
    if type(backoff_ms) is not int or not 0 <= backoff_ms <= BACKOFF_MS_MAX:
        raise ValueError(f"backoff must be from 0 to 30 days, got {backoff_ms!r:.64} ms")
    if type(max_backoff_ms) is not int or not backoff_ms <= max_backoff_ms <= BACKOFF_MS_MAX:
        raise ValueError(
            f"max_backoff must be from backoff ({backoff_ms} ms) to 30 days, got {max_backoff_ms!r:.64} ms"
        )
    return RetryPolicy(attempts, backoff_ms, max_backoff_ms)


def policies_text(policies: Mapping[str, RetryPolicy]) -> str:
    """Returns the value of the tag `crdtmesh.retry` for these policies, by action."""
    return json.dumps({action: policy[:3] for action, policy in sorted(policies.items())}, separators=(",", ":"))


def retrying_unreachable(policies: Mapping[str, RetryPolicy]) -> list[str]:
    """Returns the actions with `retries_unreachable`, which travel apart from their policies."""
    return sorted(action for action, policy in policies.items() if policy.retries_unreachable)


def parse_policies(text: str, unreachable: Container[str] = ()) -> tuple[tuple[str, RetryPolicy], ...]:
    """Returns the (action, policy) pairs for the results of `policies_text` and `retrying_unreachable`.

    Raises:
        ValueError: the text is malformed, or a value is out of range.
    """
    try:
        document = json.loads(text)
    except RecursionError:
        document = None
    if not isinstance(document, dict) or not all(isinstance(v, list) and len(v) == 3 for v in document.values()):
        raise ValueError(f'expected {{"action": [attempts, backoff_ms, max_backoff_ms]}}, got {text!r:.64}')
    return tuple(
        (action, checked_policy(*values)._replace(retries_unreachable=action in unreachable))
        for action, values in sorted(document.items())
    )

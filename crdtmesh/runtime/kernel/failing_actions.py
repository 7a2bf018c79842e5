"""Bounds the dead letters that are never dropped early, by refusing new work for an action that has too many."""

from collections import Counter
from typing import Final

from crdtmesh.runtime.address import ActorAddress, declared_as

DEAD_LETTERS_MAX: Final = 100_000
"""The number of dead letters at which an action takes no new work. An outage of hours stays below it."""


class FailingActions:
    """The number of dead letters of each action.

    Attributes:
        counts: by actor or template, and action. `DeadLetters` maintains them, and leaves out work with `expires`.
    """

    def __init__(self) -> None:
        self.counts: Final[Counter[tuple[ActorAddress, str]]] = Counter()

    def refusal(self, actor: ActorAddress, action: str) -> str | None:
        """Returns why an action takes no new durable call, message or job; None if it does."""
        if not self.counts or self.counts[declared_as(actor), action] < DEAD_LETTERS_MAX:
            return None
        return (
            f"action {action!r} of {declared_as(actor)} has {DEAD_LETTERS_MAX} dead letters, which is the limit; "
            "use crdtmesh calls retry, or crdtmesh calls drop"
        )

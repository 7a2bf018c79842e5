"""Limits and back-off for discovered addresses: which to contact and how often, since announcements may be forged.

This module does no I/O; `seeker` drives it.
"""

from collections.abc import Callable, Container, Iterator
from dataclasses import dataclass

from gossip.identity import Endpoint

CANDIDATES_MAX = 256
"""Maximum number of candidates. A multicast network rarely has more nodes, and one contact is enough to join."""

CONTACTS_PER_CALL_MAX = 8
"""Maximum number of endpoints that `take_due` returns. `Seeker` calls it periodically and for each new candidate."""

BACKOFF_FIRST_NS = 1_000_000_000
BACKOFF_MAX_NS = 30_000_000_000
"""Bounds the time that two nodes need to meet once the network between them works."""

_ATTEMPTS_REPLACEABLE = 3


@dataclass(slots=True)
class _Candidate:
    attempts: int
    due_ns: int
    alias_of: str = ""
    has_responded: bool = False


class Candidates:
    """Endpoints worth contacting until they show up as members.

    A candidate that does not respond is retried with growing delays. When the table is full, a new candidate replaces
    one that has failed three times, or is refused if there is none. A flood therefore cannot evict a candidate that has
    not been tried yet.
    """

    def __init__(self) -> None:
        self._candidates: dict[Endpoint, _Candidate] = {}

    def __len__(self) -> int:
        return len(self._candidates)

    def offer(self, endpoint: Endpoint, *, now_ns: int, alias_of: str = "") -> bool:
        """Adds a candidate. Returns False if it is already known or the table is full and has none to replace."""
        known = self._candidates.get(endpoint)
        if known is not None:
            known.alias_of = alias_of
            return False
        if len(self._candidates) >= CANDIDATES_MAX:
            worst = max(self._candidates, key=lambda e: self._candidates[e].attempts)
            if self._candidates[worst].attempts < _ATTEMPTS_REPLACEABLE:
                return False
            del self._candidates[worst]
        self._candidates[endpoint] = _Candidate(0, now_ns, alias_of)
        return True

    def responded(self, endpoint: Endpoint) -> None:
        """Records that a node of the cluster has accepted a join at this endpoint."""
        if endpoint in self._candidates:
            self._candidates[endpoint].has_responded = True

    def attributed(self, members: Container[str]) -> Iterator[tuple[Endpoint, str]]:
        """Yields the aliases of these members and the candidates that have responded, each with its `alias_of`."""
        for endpoint, candidate in self._candidates.items():
            if candidate.has_responded or candidate.alias_of in members:
                yield endpoint, candidate.alias_of

    def reset_backoff(self, *, now_ns: int) -> None:
        """Makes all candidates due."""
        for candidate in self._candidates.values():
            candidate.attempts, candidate.due_ns = 0, now_ns

    def take_due(
        self, *, now_ns: int, is_member: Callable[[Endpoint], bool], present: Container[str] = ()
    ) -> list[Endpoint]:
        """Returns the discovered addresses to contact now, and counts an attempt for each.

        An address that belongs to a member is skipped, and its back-off is reset. So is an alias of a member whose
        name is in `present`.

        Complexity: O(candidates).
        """
        due: list[Endpoint] = []
        for endpoint, candidate in self._candidates.items():
            if is_member(endpoint) or candidate.alias_of in present:
                candidate.attempts, candidate.due_ns = 0, now_ns
            elif candidate.due_ns <= now_ns and len(due) < CONTACTS_PER_CALL_MAX:
                candidate.due_ns = now_ns + min(BACKOFF_FIRST_NS << min(candidate.attempts, 6), BACKOFF_MAX_NS)
                candidate.attempts += 1
                due.append(endpoint)
        return due

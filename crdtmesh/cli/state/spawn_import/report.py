"""The result of an import, as text and as JSON. Its size does not depend on the number of rows."""

from collections import Counter
from collections.abc import Iterator
from enum import Enum
from typing import Final, Literal, NamedTuple, get_args

from crdtmesh.persistence.sql.spawn_table import Snapshot

Result = Literal["imported", "existing", "skipped", "failed"]

FAILURES_LISTED_MAX: Final = 100
"""With a wrong key every row fails, and a complete list would bury the summary."""

EXAMPLES_MAX: Final = 5

NOT_IMPORTED: Final = ("earlier revisions", "delayed calls", "events in NATS", "tables of views")


class Caveat(Enum):
    """A warning about some rows."""

    ACTIVE = "still ACTIVATED, so a proxy may have a later state; stop Spawn's proxies gracefully before the import"
    DIFFERENT = "the mesh has a different state, which stays; to replace it, use crdtmesh actors delete and repeat"
    UNDECLARED = "no host of the system declares this name; an instance needs --parent"
    UNSPAWNED = "not spawned, because no host declares the template; start the hosts and repeat this command"
    NAME_TAKEN = "not spawned, because another actor has the name; calls must give the parent"


class _Group(NamedTuple):
    system: str
    data_type: str
    parent: str


class _Failure(NamedTuple):
    id: int
    system: str
    actor: str
    reason: str


class Report:
    """Counts the rows by result and by group, and keeps the first failures and examples of each warning."""

    def __init__(self, *, is_dry_run: bool) -> None:
        self.counts: Counter[Result] = Counter(dict.fromkeys(get_args(Result), 0))
        self.spawned = 0
        self._is_dry_run = is_dry_run
        self._groups: Counter[_Group] = Counter()
        self._failures: list[_Failure] = []
        self._caveats: Counter[Caveat] = Counter()
        self._examples: dict[Caveat, list[str]] = {}

    def add(self, row: Snapshot, parent: str, result: Result, reason: str = "") -> None:
        """Records the result of a row."""
        self.counts[result] += 1
        if result != "skipped":
            self._groups[_Group(row.system, row.type_url, parent)] += 1
        if result == "failed" and len(self._failures) < FAILURES_LISTED_MAX:
            self._failures.append(_Failure(row.id, row.system, row.actor, reason))

    def warn(self, row: Snapshot, caveat: Caveat) -> None:
        """Records a warning about a row."""
        self._caveats[caveat] += 1
        if self._caveats[caveat] <= EXAMPLES_MAX:
            self._examples.setdefault(caveat, []).append(f"{row.system}/{row.actor}")

    def as_json(self) -> dict[str, object]:
        """Returns the output of `--format json`."""
        warnings = [
            {"kind": caveat.name.lower(), "message": caveat.value, "rows": rows, "examples": self._examples[caveat]}
            for caveat, rows in self._caveats.items()
        ]
        return {
            "dry_run": self._is_dry_run,
            "rows": self.counts,
            "spawned": self.spawned,
            "groups": [{**group._asdict(), "rows": rows} for group, rows in sorted(self._groups.items())],
            "failures": [failure._asdict() for failure in self._failures],
            "warnings": warnings,
            "not_imported": NOT_IMPORTED,
        }

    def lines(self) -> Iterator[str]:
        """Yields the text output. The caller must escape control characters."""
        for (system, data_type, parent), rows in sorted(self._groups.items()):
            yield f"{rows:9,}  {system}  {data_type}  " + (f"instances of {parent}" if parent else "no parent")
        for failure in self._failures:
            yield f"failed: {failure.system}/{failure.actor}: {failure.reason}"
        if unlisted := self.counts["failed"] - len(self._failures):
            yield f"failed: {unlisted:,} more"
        for caveat, rows in self._caveats.items():
            more = f" and {rows - EXAMPLES_MAX:,} more" if rows > EXAMPLES_MAX else ""
            yield f"warning: {', '.join(self._examples[caveat])}{more}: {caveat.value}"
        yield f"not imported: {', '.join(NOT_IMPORTED)}"
        summary = ", ".join(f"{rows:,} {result}" for result, rows in self.counts.items())
        yield f"dry run, nothing was written: {summary}" if self._is_dry_run else f"{summary}; {self.spawned:,} spawned"

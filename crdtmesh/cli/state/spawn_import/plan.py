"""Assigns each row of Spawn's table to an actor.

A row does not name the template of an instance, so the user gives rules. The row's id is a hash that includes the
template, but it cannot be recomputed, because it also includes an Elixir module name that differs between versions.
"""

import sqlite3
from collections.abc import Sequence
from fnmatch import fnmatchcase
from typing import Final, NamedTuple

from crdtmesh.errors import ConfigError
from crdtmesh.persistence.sql.spawn_table import Snapshot

_CACHE_KIB: Final = 256


class AmbiguousRow(ValueError):
    """A row could belong to several actors, or several rows to one actor."""


class ParentRule(NamedTuple):
    """The rows that match `pattern` are instances of `template`, or named actors if `template` is empty."""

    pattern: str
    template: str

    @classmethod
    def parse(cls, text: str) -> ParentRule:
        """Parses `PATTERN=TEMPLATE`; raises `ConfigError`."""
        pattern, _, template = map(str.strip, text.rpartition("="))
        if not pattern:
            raise ConfigError(f"--parent: expected PATTERN=TEMPLATE, such as shop.CartState=cart, got {text!r:.64}")
        return cls(pattern, template)


def matches(pattern: str, row: Snapshot) -> bool:
    """Whether a pattern is a row's state type or `id:NUMBER`, or a glob for its `NAME` or `SYSTEM/NAME`."""
    message = row.type_url.rpartition("/")[2]
    if pattern in (row.type_url, message, f".{message}", f"id:{row.id}", row.actor):
        return True
    if "/" in pattern and fnmatchcase(f"{row.system}/{row.actor}", pattern):
        return True
    return fnmatchcase(row.actor, pattern)


class Plan:
    """The actor of each row. Call `add` with all rows before `parent_of`.

    Attributes:
        rows: the number of rows that were added.
    """

    def __init__(self, rules: Sequence[ParentRule], skips: Sequence[str]) -> None:
        self.rows = 0
        self._rules = rules
        self._skips = skips
        self._unused = {*skips, *(rule.pattern for rule in rules)}
        # An empty path opens a temporary file, so the index of the names does not have to fit in memory.
        self._index = sqlite3.connect("")
        self._index.execute(f"PRAGMA cache_size = -{_CACHE_KIB}")
        self._index.execute(
            "CREATE TABLE actors (system, name, parent, id, PRIMARY KEY (system, name, parent, id)) WITHOUT ROWID"
        )

    def add(self, page: Sequence[Snapshot]) -> None:
        """Records the actors to which these rows may belong."""
        self.rows += len(page)
        self._unused = {pattern for pattern in self._unused if not any(matches(pattern, row) for row in page)}
        selected = [row for row in page if not self.is_skipped(row)]
        actors = [(row.system, row.actor, parent, row.id) for row in selected for parent in self._parents(row)]
        self._index.executemany("INSERT INTO actors VALUES (?, ?, ?, ?)", actors)

    def check_patterns(self) -> None:
        """Raises `ConfigError` if a pattern matches no row, because a typo would put states under wrong keys."""
        if self._unused:
            raise ConfigError(
                f"no row matches {min(self._unused)!r:.128}, so nothing was imported; "
                "--dry-run without that pattern lists the systems and state types"
            )

    def is_skipped(self, row: Snapshot) -> bool:
        """Whether the user has excluded a row."""
        return any(matches(pattern, row) for pattern in self._skips)

    def parent_of(self, row: Snapshot) -> str:
        """Returns the template of a row's actor, or an empty string for a named actor. Raises `AmbiguousRow`."""
        parent, *others = self._parents(row)
        if others:
            raise AmbiguousRow(f"its parent is ambiguous, because --parent gives both {parent!r} and {others[0]!r}")
        query = "SELECT id FROM actors WHERE system = ? AND name = ? AND parent = ? AND id != ?"
        if duplicate := self._index.execute(query, (row.system, row.actor, parent, row.id)).fetchone():
            raise AmbiguousRow(
                f"its parent is ambiguous, because row {row.id} ({row.type_url}, updated {row.updated_at}) has the "
                f"same name as row {duplicate[0]}; use --parent id:{row.id}=TEMPLATE or --skip id:{row.id}"
            )
        return parent

    def _parents(self, row: Snapshot) -> list[str]:
        """Returns the candidates for a row's template. A rule for its id wins, and then a rule without a template."""
        templates = {rule.template for rule in self._rules if rule.pattern == f"id:{row.id}"}
        templates = templates or {rule.template for rule in self._rules if matches(rule.pattern, row)}
        # A template that is called by its own name has a state of its own.
        is_named = not templates or "" in templates or row.actor in templates
        return [""] if is_named else sorted(templates)

    def close(self) -> None:
        """Deletes the temporary file."""
        self._index.close()

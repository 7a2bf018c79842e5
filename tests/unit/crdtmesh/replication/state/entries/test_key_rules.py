"""Rules for keys by pattern."""

from __future__ import annotations

import pytest

from crdtmesh.common.entry_keys import SystemPattern
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.state.entries.key_rules import PATTERN_CHARS_MAX, KeyRules


def key(name: str, system: str = "shop") -> EntryKey:
    return EntryKey(system, name, "ORSet")


@pytest.mark.parametrize(
    ("pattern", "name", "fits"),
    [
        ("session/*", "session/1/2", True),
        ("session/*", "session/", True),
        ("session/*", "a session/1", False),
        ("s?", "s1", True),
        ("s?", "s", False),
        ("a.b", "axb", False),
        ("[a]", "a", False),
        ("*", "line\nbreak", True),
    ],
)
def test_star_and_question_mark_are_the_only_wildcards(pattern: str, name: str, fits: bool) -> None:
    assert (1 if fits else None) == KeyRules([(pattern, 1)]).of(key(name))


def test_first_matching_pattern_wins() -> None:
    rules = KeyRules([("a*", 1), ("*", 2)])
    assert [1, 2, 1] == [rules.of(key(name)) for name in ("ab", "ba", "ab")]


def test_companion_entry_uses_the_rule_of_its_entry() -> None:
    assert 1 == KeyRules([("carts", 1)]).of(key("carts\0operations"))


def test_no_rule_applies_to_mesh_entries() -> None:
    assert KeyRules([("*", 1)]).of(key("voters/shop", "_mesh")) is None


@pytest.mark.parametrize("pattern", ["", "x" * (PATTERN_CHARS_MAX + 1)])
def test_empty_or_overlong_pattern_is_rejected(pattern: str) -> None:
    with pytest.raises(ValueError, match="characters expected"):
        KeyRules([(pattern, 1)])


def test_one_key_gets_the_rule_of_each_system_and_a_system_comes_before_plain_patterns() -> None:
    rules = KeyRules([("an*", 1), (SystemPattern("session", "*"), 0), (SystemPattern("cache", "b*"), 3)])
    for _ in range(2):  # the second round uses the cache
        assert [1, 0, 1] == [rules.of(key("anna", system)) for system in ("shop", "session", "cache")]
        assert [None, 0, 3] == [rules.of(key("bert", system)) for system in ("shop", "session", "cache")]


def test_pattern_that_includes_the_system_matches_nothing_and_is_reported() -> None:
    rules = KeyRules([("session/*", 1), ("*a", 2)])
    assert 1 == rules.of(key("session/anna"))
    assert {} == rules.misses

    assert rules.of(key("bert", "session")) is None
    assert {"session/*": key("bert", "session")} == rules.misses

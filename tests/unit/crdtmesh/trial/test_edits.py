"""Edits of a concurrently changed text land at the intended position, in Python and in the web UI."""

import itertools
import json
import shutil
import subprocess
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from crdtmesh.trial.edits import edits_between, merged

PAGE = Path(__file__).parents[4] / "crdtmesh" / "ui" / "page"
TEXTS = st.text("ab ", max_size=8)


CASES = [
    ("milk", "milk, eggs", "oat milk", "oat milk, eggs"),
    ("milk", "oat milk", "milk, eggs", "oat milk, eggs"),
    ("a b c", "a c", "a b c d", "a c d"),
    ("one two", "", "one and two", "and "),
    ("note", "note x", "note y", "note y x"),
    ("note", "no", "no", "no"),
    ("one\ntwo\nthree", "A one\ntwo\nthree B", "C one\ntwo\nthree D", "C A one\ntwo\nthree D B"),
    ("milk", "(milk)", "[milk]", "[(milk])"),
    ("a 😀 b", "a 😁 b!", "> a 😀 b", "> a 😁 b!"),
]


@pytest.mark.parametrize(("base", "mine", "theirs", "expected"), CASES)
def test_both_changes_of_a_text_are_kept(base: str, mine: str, theirs: str, expected: str) -> None:
    assert expected == merged(base, mine, theirs)


@pytest.mark.slow
@given(before=TEXTS, after=TEXTS)
def test_a_change_leads_from_one_text_to_the_other(before: str, after: str) -> None:
    text = before
    for start, removed, inserted in edits_between(before, after):
        text = text[:start] + inserted + text[start + removed :]
    assert after == text
    assert after == merged(before, after, before)
    assert after == merged(before, before, after)


@pytest.mark.slow
@given(base=TEXTS, mine=TEXTS, theirs=TEXTS)
def test_what_others_inserted_is_never_removed(base: str, mine: str, theirs: str) -> None:
    inserted = "".join(edit.inserted for edit in edits_between(base, theirs))

    assert len(inserted) <= len(merged(base, mine, theirs))
    assert all(merged(base, mine, theirs).count(letter) >= inserted.count(letter) for letter in set(inserted))


@pytest.mark.slow
def test_the_page_merges_as_the_nodes_do() -> None:
    if shutil.which("node") is None:
        pytest.skip("needs node")
    pairs = [*map("".join, itertools.product("ab😀", repeat=3)), "", "a", "abab"]
    cases = [*CASES, *[(before, after, before, after) for before in pairs for after in pairs]]
    script = (
        f"import {{ merged }} from {json.dumps((PAGE / 'edits.js').as_uri())};"
        f"console.log(JSON.stringify({json.dumps(cases)}.map(([base, mine, theirs]) => merged(base, mine, theirs))))"
    )
    ran = subprocess.run(["node", "--input-type=module", "-e", script], capture_output=True, text=True, check=True)

    assert [expected for *_, expected in cases] == json.loads(ran.stdout)

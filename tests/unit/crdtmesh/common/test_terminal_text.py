"""Printing users' text to a terminal."""

import json
import os
import subprocess
import sys

import pytest

from crdtmesh.common.terminal_text import json_text, visible, visible_lines


@pytest.mark.parametrize("sign", ["\x1b", "\n", "\r", "\x7f", "\x85", "\x9b", "\u200e", "\u202e", "\u2066", "\u2028"])
def test_control_characters_are_escaped(sign: str) -> None:
    assert visible(f"a{sign}b").isprintable()
    assert json_text({sign: f"a{sign}b"}).isprintable()
    assert {sign: f"a{sign}b"} == json.loads(json_text({sign: f"a{sign}b"}))


@pytest.mark.parametrize(
    "text", ["müsli", "库存 不足", "👩‍👩‍👧", "می‌خواهم", "cafe\u0301", "5\u202f000\u00a0€", "東京\u3000駅"]
)
def test_text_of_every_language_stays(text: str) -> None:
    assert text == visible(text)
    assert f'"{text}"' == json_text(text)


def test_intended_line_breaks_are_kept() -> None:
    assert "a\n    b\\x1b" == visible_lines("a\n\tb\x1b")


@pytest.mark.slow
def test_a_terminal_that_lacks_a_character_gets_its_json_escape() -> None:
    program = (
        "import sys; sys.argv = ['crdtmesh', 'config', 'show', '--data-dir', 'k\\u00fcche-\\U0001f642']\n"
        "from crdtmesh.cli import main; main()"
    )
    environment = {**os.environ, "PYTHONIOENCODING": "latin-1"}
    ran = subprocess.run(
        [sys.executable, "-c", program], capture_output=True, encoding="latin-1", env=environment, check=False
    )

    assert 0 == ran.returncode, ran.stderr
    assert r'data_dir = "küche-\ud83d\ude42"' in ran.stdout

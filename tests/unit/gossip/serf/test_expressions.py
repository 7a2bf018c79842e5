"""Regular expressions in filters give the same results as Go's `regexp` package."""

import pytest

from gossip.errors import DecodeError
from gossip.serf.automaton import Automaton
from gossip.serf.expressions import automaton_for


@pytest.mark.parametrize(
    ("expression", "fitting", "others"),
    [
        ("^[[:alpha:]]+$", ["web", "Z"], ["w]", "w1", "", "é"]),
        ("web$", ["web", "a web"], ["web\n", "webs"]),
        (r"^web\z", ["web"], ["web\n"]),
        ("(?m)^b$", ["a\nb\nc", "b\n"], ["ab"]),
        (r"^\pL+\p{Nd}?$", ["web", "é1", "\u4e2d"], ["1", "a b"]),
        (r"^\P{Lu}\p{^Lu}$", ["ab", "1 "], ["Ab", "aB"]),
        ("(?i)WEB", ["web", "wEb"], ["w"]),
        ("(?i:k)(?-i:s)", ["Ks", "\u212as"], ["kS"]),
        ("(?i)^[^a-y]$", ["z", "Z", "1"], ["b", "B"]),
        ("^(web|db)+$", ["web", "dbweb"], ["", "we"]),
        (r"^\d+\.\d+\.\d+$", ["1.2.3"], ["1.2", "1x2x3", "\u0663.1.1"]),
        ("^[a-z]+-[a-z]+-[0-9]+$", ["eu-west-1"], ["eu-west"]),
        ("^(?P<region>eu|us)-(?:west|east)-[1-3]{1,2}?$", ["eu-west-1", "us-east-33"], ["eu-west-333", "eu-west-"]),
        (r"^\Qa.b\E*$", ["a.b", "a.", "a.bbb"], ["axb"]),
        ("a{,2}|x{", ["a{,2}", "x{"], ["aa"]),
        ("^(a{2}){3,}$", ["a" * 6, "a" * 20], ["a" * 4, "a" * 7]),
        (r"^[]a\]\-\d]+$", ["]a-9"], ["b"]),
        ("^[^]a]$", ["b", "\n"], ["]", "a"]),
        (r"\bdb\B", ["a dbs"], ["db", "adbs"]),
        (r"^\x41\x{e9}\102\t$", ["A\u00e9B\t"], ["A"]),
        ("^.$", ["a", "\U0001f600"], ["\n", "ab"]),
        ("(?s)^.$", ["\n"], [""]),
        ("", ["", "anything"], []),
    ],
)
def test_an_expression_finds_what_it_finds_in_a_serf_agent(
    expression: str, fitting: list[str], others: list[str]
) -> None:
    found = automaton_for(expression)

    assert fitting == [text for text in [*fitting, *others] if found.finds(text)]


@pytest.mark.parametrize(
    "expression",
    [
        *(r"(a)\1", "(?=a)", "(?!a)", "(?<=a)b", "(", ")", "(a", "[", "[a", "[]", "[b-a]", r"[a-\d]", "[[:letters:]]"),
        *("*", "a**", "a+?*", "|*", "a{2}{3}", "a{3,2}", "a{1001}", "(a{100}){100}", "\\", r"\Z", r"\y", r"\p{Nope}"),
        *(r"\x{110000}", "(" * 60 + ")" * 60, "(?i", "(?P<n"),
    ],
)
def test_what_a_serf_agent_refuses_is_refused(expression: str) -> None:
    with pytest.raises(DecodeError):
        automaton_for(expression)


@pytest.mark.parametrize("expression", ["(a+)+$", "(a|a)*c", "(a*)*b", "(.*)(.*)(.*)(.*)x", "(a?){30}b"])
def test_steps_grow_with_the_length_of_the_text_alone(expression: str, monkeypatch: pytest.MonkeyPatch) -> None:
    steps: list[int] = []
    advance = Automaton._advance

    def counted(self: Automaton, reached: frozenset[int], before: str, after: str) -> tuple[frozenset[int], int]:
        result = advance(self, reached, before, after)
        steps.append(result[1])
        return result

    monkeypatch.setattr(Automaton, "_advance", counted)

    assert not automaton_for(expression).finds("a" * 511 + "d")
    assert sum(steps) < 100 * 512


def test_a_search_that_costs_too_much_is_abandoned() -> None:
    text = "".join(chr(0x4E00 + number) for number in range(500))
    with pytest.raises(DecodeError, match="steps"):
        automaton_for("(?:.?){1000}b").finds(text)

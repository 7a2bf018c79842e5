"""Access policies: Spawn's format, with lists and globs."""

from pathlib import Path

import pytest

from crdtmesh.edge.policies import POLICIES_MAX, Attempt, Policies, Policy
from crdtmesh.errors import ConfigError

CALL = Attempt("joe", "home", "add", "client/till", "shopping", "shop")


def policies(*texts: str) -> Policies:
    return Policies(Policy.parse(f"{number}.policy", text) for number, text in enumerate(texts))


def test_no_policy_lets_every_call_pass() -> None:
    assert policies().refusal(CALL) is None
    assert not policies()


@pytest.mark.parametrize(
    ("text", "is_let"),
    [
        ("type: allow", True),
        ("type: allow\nactors: joe", True),
        ("type: allow\nactors: robert, joe", True),
        ("type: allow\nactors: j*", True),
        ("type: allow\nactors: jo?", True),
        ("type: allow\nactors: *", True),
        ("type: allow\nactors: robert,*", True),
        ("type: allow\nactors: jo", False),
        ("type: allow\nactors: J*", False),
        ("type: allow\nactors: [j]oe", False),
        ("type: allow\nactors: joe\nactions: remove", False),
        ("type: allow\nactor_systems: home\nactions: add, remove", True),
        ("type: allow\ncallers: client/*", True),
        ("type: allow\ncallers: operator/*", False),
        ("type: allow\ntarget_systems: shop\ntarget_actors: shop*", True),
        ("type: allow\ntarget_actors: shop", False),
        ("# a comment\n\ntype: deny\nactions: remove", True),
        ("type: deny\nactions: add", False),
        ("type: deny", False),
        ("type: deny\ntarget_actors: shop/shopping", False),
        ("type: deny\ntarget_actors: shop/*", False),
        ("type: deny\ntarget_actors: home/shopping", True),
        ("type: deny\ntarget_actors: shop", True),
        ("\ufefftype: deny\r\nactions: add\r\n", False),
        ("type: deny\nactions: add,", False),
    ],
)
def test_a_policy_says_who_may_call(text: str, is_let: bool) -> None:
    assert is_let is (policies(text).refusal(CALL) is None)


def test_deny_wins_and_one_allow_is_enough() -> None:
    assert policies("type: allow\nactions: add", "type: allow\nactions: remove").refusal(CALL) is None
    assert "denies" in str(policies("type: allow", "type: deny\nactors: joe").refusal(CALL))
    assert "no policy" in str(policies("type: allow\nactions: remove", "type: deny\nactors: robert").refusal(CALL))


def test_a_call_of_no_actor_has_the_empty_name() -> None:
    assert policies("type: allow\nactors: joe").refusal(CALL._replace(actor="", actor_system="")) is not None
    assert policies("type: deny\nactors: ?*").refusal(CALL._replace(actor="")) is None


@pytest.mark.parametrize(
    "text",
    ["", "actors: joe", "type: maybe", "type: allow\ntype: deny", "type allow", "type: allow\nactor: joe", "\x00: x"],
)
def test_invalid_policy_is_refused_and_named(text: str) -> None:
    with pytest.raises(ConfigError, match="policy x"):
        Policy.parse("x", text)


@pytest.mark.parametrize(
    ("line", "slip"),
    [
        ("actions: remove # the tills", "a comment after a value"),
        ("callers: client/*   // the tills", "a comment after a value"),
        ("actions: # all", "a comment after a value"),
        ('actions: "remove"', "quotes around a name"),
        ("actions: add, 'remove'", "quotes around a name"),
        ("actions: “remove”", "quotes around a name"),
        ("actions: [remove, clear]", "brackets around a list"),
        ("actions: remove; clear", "';'"),
        ("actions: remove clear", "' '"),
        ("actions: remove|clear", r"'\|'"),
        ("actions: ^remove$", r"'\^'"),
        ("actions: .*", r"'\.\*'"),
        ("actions: re\u200bmove", r"U\+200B"),
        ("actions:", "no name"),
        ("actors: ,", "no name"),
        ("callers: till", "'till' is not a caller"),
        ("callers: clients/*", "is not a caller"),
        ("callers: client/", "is not a caller"),
        ("target_actors: milk; bread", "';'"),
    ],
)
@pytest.mark.parametrize("kind", ["allow", "deny"])
def test_a_list_that_would_match_no_call_is_refused_with_its_line(kind: str, line: str, slip: str) -> None:
    with pytest.raises(ConfigError, match=f"policy x, line 3: .*{slip}"):
        Policy.parse("x", f"# the tills\ntype: {kind}\n{line}")


def test_actors_may_have_names_of_several_words_and_signs() -> None:
    text = "type: deny\ntarget_actors: Tom & Jerry's list, user|1, rooms/7"
    for name in ("Tom & Jerry's list", "user|1", "rooms/7"):
        assert policies(text).refusal(CALL._replace(target_actor=name)) is not None
    assert policies(text).refusal(CALL) is None


def test_letters_with_accents_are_equal_however_an_editor_writes_them() -> None:
    assert policies("type: deny\nactions: cafe\u0301").refusal(CALL._replace(action="caf\u00e9")) is not None


@pytest.mark.parametrize("name", ["tills.policy.txt", "tills.POLICY"])
def test_policy_file_with_an_ignored_name_is_refused(tmp_path: Path, name: str) -> None:
    (tmp_path / name).write_text("type: deny")
    with pytest.raises(ConfigError, match=r"has to end with \.policy"):
        Policies.load(tmp_path)


def test_a_folder_is_read_whole_or_not_at_all(tmp_path: Path) -> None:
    assert not Policies.load(tmp_path / "absent")
    (tmp_path / "one.policy").write_text("type: deny\nactions: add")
    (tmp_path / "README").write_text("no policy")
    assert Policies.load(tmp_path).refusal(CALL) is not None

    (tmp_path / "two.policy").write_bytes(b"\xff")
    with pytest.raises(ConfigError, match=r"two\.policy"):
        Policies.load(tmp_path)


def test_policies_are_bounded(tmp_path: Path) -> None:
    for number in range(POLICIES_MAX + 1):
        (tmp_path / f"{number}.policy").write_text("type: allow")
    with pytest.raises(ConfigError, match="at most"):
        Policies.load(tmp_path)
    large = tmp_path / "large"
    large.mkdir()
    (large / "x.policy").write_text("#" * 100_000)
    with pytest.raises(ConfigError, match="at most"):
        Policies.load(large)

"""A system's declaration is either accepted completely or rejected with the reason."""

from __future__ import annotations

import datetime as dt
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

from crdtmesh.sdk import Context, LWWRegister, ORSet, PNCounter, System, action
from crdtmesh.sdk.actors.loading import load_system
from crdtmesh.sdk.errors import DefinitionError


class Valid:
    @action
    def first(self, ctx: Context, *, item: str = "x") -> str:
        return item

    @action(name="second-name")
    async def second(self, ctx: Context) -> None: ...


def test_one_class_may_be_several_actors() -> None:
    system = System("s")
    system.actor("a", "b", state=PNCounter)(Valid)
    assert ["a", "b"] == list(system.actors)
    assert PNCounter is system.actors["a"].state
    assert {"first", "second-name"} == set(system.actors["b"].actions)


@pytest.mark.parametrize(("state", "expected"), [(ORSet[str], ORSet), ("LWWRegister", LWWRegister), (None, None)])
def test_state_is_named_by_class_or_by_name(state: Any, expected: Any) -> None:
    system = System("s")
    system.actor("a", state=state)(Valid)
    assert expected is system.actors["a"].state


def test_keyword_only_parameters_are_passed_by_keyword() -> None:
    system = System("s")
    system.actor("a")(Valid)
    spec = system.actors["a"].actions["first"]
    assert "milk" == spec.call(Valid(), Context(None), *spec.signature.bind({"item": "milk"}))


@pytest.mark.parametrize("state", ["ORSett", list, 3, Valid])
def test_unknown_state_is_refused(state: Any) -> None:
    with pytest.raises(DefinitionError, match="state"):
        System("s").actor("a", state=state)


@pytest.mark.parametrize("name", ["", "a/b", "a\nb", "x" * 256, " a", None])
def test_malformed_names_are_refused(name: Any) -> None:
    with pytest.raises(DefinitionError, match="name"):
        System(name)
    with pytest.raises(DefinitionError, match="name"):
        System("s").actor(name)


def test_name_is_given_once() -> None:
    system = System("s")
    system.actor("a")(Valid)
    with pytest.raises(DefinitionError, match="declared twice"):
        system.actor("a")
    with pytest.raises(DefinitionError, match="declared twice"):
        system.actor("b", "b")
    with pytest.raises(DefinitionError, match="at least one"):
        system.actor()


def test_class_without_action_is_refused() -> None:
    with pytest.raises(DefinitionError, match="no action"):
        System("s").actor("a")(dict)


def test_static_methods_are_no_actions() -> None:
    class Static:
        @staticmethod
        @action
        def rows(owner: Any, ctx: Context) -> Any: ...

    with pytest.raises(DefinitionError, match="rows"):
        System("s").actor("a")(Static)


def test_an_action_that_yields_answers_with_a_stream() -> None:
    system = System("s")

    @system.actor("a")
    class Generator:
        @action
        def rows(self, ctx: Context) -> Any:
            yield 1

        @action
        def row(self, ctx: Context) -> Any: ...

    assert {"rows": True, "row": False} == {name: spec.is_stream for name, spec in system.actors["a"].actions.items()}


def test_inherited_actions_count_and_overridden_ones_only_once() -> None:
    class Child(Valid):
        @action
        def first(self, ctx: Context, *, item: str = "y") -> str:
            return item

    system = System("s")
    system.actor("a")(Child)
    assert {"first", "second-name"} == set(system.actors["a"].actions)


def test_loading_finds_a_system(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(sys, "path", list(sys.path))
    text = "from crdtmesh.sdk import System\nsystem = System('shops')\nother = 3\n"
    (tmp_path / "sdk_loading_ok.py").write_text(text)
    assert "shops" == load_system("sdk_loading_ok:system").name
    with pytest.raises(DefinitionError, match="sdk_loading_ok:sytem does not exist; did you mean 'system'"):
        load_system("sdk_loading_ok:sytem")
    with pytest.raises(DefinitionError, match="other is not a System"):
        load_system("sdk_loading_ok:other")


def test_file_that_shadows_a_python_module_gets_a_rename_hint(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(sys, "path", list(sys.path))
    (tmp_path / "json.py").write_text("from crdtmesh.sdk import System\nsystem = System('shops')\n")

    with pytest.raises(DefinitionError, match=r"'json' is a module of Python.*json\.py; rename that file"):
        load_system("json:system")


@pytest.mark.parametrize("encoding", ["utf-16", "latin-1"])
def test_loading_a_module_in_another_encoding_suggests_utf8(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, encoding: str
) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(sys, "path", list(sys.path))
    (tmp_path / "sdk_loading_saved.py").write_text("name = 'Küche'\n", encoding=encoding)

    with pytest.raises(DefinitionError, match="save the file as UTF-8"):
        load_system("sdk_loading_saved:system")


def test_removed_current_folder_is_reported(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (folder := tmp_path / "release-1").mkdir()
    monkeypatch.chdir(folder)
    folder.rmdir()

    with pytest.raises(DefinitionError, match="the current folder was removed"):
        load_system("shops:system")


@pytest.mark.parametrize(
    ("source", "message"),
    [
        ("import sdk_loading_nowhere", "imported: sdk_loading_bad.py, line 1: No module named 'sdk_loading_nowhere'"),
        ("\n1/0", "sdk_loading_bad.py, line 2: ZeroDivisionError"),
        ("\n\ndef", "sdk_loading_bad.py, line 3: SyntaxError"),
        ("import json\njson.loads('{')", "sdk_loading_bad.py, line 2: JSONDecodeError"),
        ("import sys\nsys.exit('no DATABASE_URL')", "sdk_loading_bad.py, line 2: SystemExit: no DATABASE_URL"),
        (
            "from crdtmesh.sdk import System\nSystem('s').actor('a')(3)",
            "sdk_loading_bad.py, line 2: ",
        ),
    ],
)
def test_loading_says_why_a_module_fails(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, source: str, message: str
) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(sys, "path", list(sys.path))
    (tmp_path / "sdk_loading_bad.py").write_text(source)
    with pytest.raises(DefinitionError, match=message):
        load_system("sdk_loading_bad:system")


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("shops", "MODULE:SYSTEM"),
        ("a b:c", "MODULE:SYSTEM"),
        ("sdk_no_such_thing.x:system", "no module 'sdk_no_such"),
        ("json.py:system", "leave out the file extension: json$"),
    ],
)
def test_loading_refuses_other_forms_and_missing_modules(text: str, message: str) -> None:
    with pytest.raises(DefinitionError, match=message):
        load_system(text)


def test_a_folder_is_not_taken_for_a_module(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "sdk_loading_folder").mkdir()
    monkeypatch.chdir(tmp_path)
    monkeypatch.syspath_prepend(tmp_path)
    with pytest.raises(DefinitionError, match=r"no module 'sdk_loading_folder' in .*, only a folder of that name"):
        load_system("sdk_loading_folder:system")


@pytest.mark.slow
def test_declaring_actors_loads_neither_grpc_nor_protobuf() -> None:
    code = (
        "import sys; from crdtmesh.sdk import System, action, Context, ORSet, PNCounter, LWWRegister;"
        "heavy = [name for name in ('grpc', 'google.protobuf', 'aiohttp', 'cryptography') if name in sys.modules];"
        "sys.exit(repr(heavy) if heavy else 0)"
    )
    done = subprocess.run([sys.executable, "-c", code], check=False, capture_output=True, text=True)
    assert (0, "") == (done.returncode, done.stderr)


def test_a_declaration_that_cannot_be_used_names_class_and_parameter() -> None:
    class Diary:
        @action
        def write(self, ctx: Context, at: dt.tzinfo) -> None: ...

    with pytest.raises(
        DefinitionError, match=r"Diary: action 'write': parameter 'at': no check for the annotation .*convert it"
    ):
        System("s").actor("diary")(Diary)

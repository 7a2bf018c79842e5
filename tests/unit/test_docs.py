"""The documentation says what the code does: generated pages, tables of settings and errors, links."""

import dataclasses
import re
import sys
from pathlib import Path

import click
import pytest
from google.protobuf import json_format

from crdtmesh.cli.support.options import config_options
from crdtmesh.config.settings import NodeConfig
from crdtmesh.runtime.errors import ErrorCode
from crdtmesh.sdk import errors
from crdtmesh.wire.gen.crdtmesh.v1.actors_pb2 import CallBatch, HostBatch
from crdtmesh.wire.gen.crdtmesh.v1.state_pb2 import GetStateRequest
from crdtmesh.wire.gen.spawn.actors.protocol_pb2 import InvocationRequest

ROOT = Path(__file__).parents[2]
DOCS = ROOT / "docs"
PAGES = [*sorted(DOCS.rglob("*.md")), *sorted(ROOT.glob("*.md")), *sorted((ROOT / "sdks").glob("*.md"))]
PAGES += [ROOT / "simulations" / "README.md", ROOT / "benchmarks" / "README.md"]
PAGES += sorted((ROOT / "tests").glob("*/README.md"))
ROW = re.compile(r"^\| `(?P<name>\w+)` \| (?P<second>[^|]+) \|", re.MULTILINE)
DERIVED = {"name", "data_dir", "socket", "http_socket", "advertise", "api_bind", "identity_dir"}
DERIVED |= {"authority", "certificate", "certificate_key", "gossip_keys", "gossip_label"}


@pytest.fixture
def generator(monkeypatch):
    monkeypatch.syspath_prepend(str(ROOT / "scripts"))
    monkeypatch.setattr(sys, "path", [*sys.path])
    for name in [name for name in sys.modules if name.partition(".")[0] in {"generate_reference", "reference"}]:
        monkeypatch.delitem(sys.modules, name)
    import generate_reference

    return generate_reference


@pytest.mark.slow
def test_the_reference_is_what_the_code_says(generator) -> None:
    committed = {path: path.read_text() for path in generator.generated_files(DOCS)}

    assert committed == {(DOCS / "reference" / name).resolve(): text for name, text in generator.pages().items()}


@pytest.mark.slow
def test_table_of_hidden_entries_is_what_the_code_declares(generator) -> None:
    page = generator.REPLICATION.read_text()

    assert "| `voters/` | ORSet |" in page
    assert page == generator.with_hidden_entries(page)


@pytest.mark.slow
def test_generator_deletes_only_its_own_pages(generator, tmp_path) -> None:
    (tmp_path / "handwritten.md").write_text("# Handwritten\n\nText.\n")
    (tmp_path / "outdated.md").write_text(f"# Outdated\n\n{generator.NOTE}\n\nText.\n")

    generator.write(tmp_path, {"new.md": "# New\n"})

    assert ["handwritten.md", "new.md"] == sorted(path.name for path in tmp_path.iterdir())


def test_the_help_of_every_flag_names_its_default() -> None:
    @click.command()
    @config_options
    def up() -> None:
        pass

    helps = {option.name: option.help for option in up.params if isinstance(option, click.Option)}
    for field in dataclasses.fields(NodeConfig):
        value = getattr(NodeConfig(), field.name)
        if field.name in DERIVED or value in (None, (), False):
            continue
        assert f"Default: {_shown(value).removesuffix('.0')}." in (helps[field.name] or ""), field.name


def test_the_manual_names_every_error_code() -> None:
    table = _rows(DOCS / "reference" / "grpc.md", "## Error codes")

    assert {code.name.lower() for code in ErrorCode} == set(table)
    assert {"not_applied", "unknown", "not_applied or unknown"} == set(table.values())


def test_every_error_code_has_its_class_in_the_sdk() -> None:
    classes = {error.code for error in vars(errors).values() if isinstance(error, type) and hasattr(error, "code")}

    assert {code.name.lower() for code in ErrorCode} <= classes


@pytest.mark.slow
def test_the_code_of_the_page_on_data_types_runs() -> None:
    blocks = re.findall(
        r"^```python\n(.*?)^```$", (DOCS / "guides/crdt-library.md").read_text(), re.MULTILINE | re.DOTALL
    )
    names: dict[str, object] = {}
    for block in blocks:
        exec(block, names)

    assert len(blocks) == 5
    names["test_basket"]()


def test_the_messages_for_other_languages_are_those_of_the_proto_files() -> None:
    text = (DOCS / "guides/languages.md").read_text() + (ROOT / "sdks" / "wire.md").read_text()
    messages = re.findall(r"^```json\n(.*?)^```$|-d '(.*?)'", text, re.MULTILINE | re.DOTALL)
    types = GetStateRequest(), InvocationRequest(), CallBatch(), HostBatch(), HostBatch()

    for (block, argument), message in zip(messages, types, strict=True):
        json_format.Parse(block or argument, message)
    (named,) = re.findall(r"for file in ([\w ]+); do", text)
    assert sorted(path.stem for path in (ROOT / "proto" / "crdtmesh" / "v1").glob("*.proto")) == named.split()


@pytest.mark.parametrize("page", PAGES, ids=lambda path: str(path.relative_to(ROOT)))
def test_the_links_of_a_page_lead_to_what_they_name(page: Path) -> None:
    for words, target in re.findall(r"\[([^\]]+)\]\((?!https?:)([^)\s]+)\)", page.read_text()):
        path, _, heading = target.partition("#")
        found = page.parent / path if path else page

        assert found.exists(), target
        assert not heading or heading in _anchors(found), target
        if words.startswith("`test_") and not words.endswith(".py`"):
            assert f"def {words.strip('`')}(" in found.read_text(), words


@pytest.mark.parametrize("page", PAGES, ids=lambda path: str(path.relative_to(ROOT)))
def test_the_files_that_a_page_names_are_there(page: Path) -> None:
    named = re.findall(r"`((?:crdtmesh|gossip|simulations|tests|scripts|proto|examples)/[\w/.]+)`", page.read_text())

    assert [] == [path for path in named if not (ROOT / path).exists()]


@pytest.mark.slow
def test_the_pages_that_the_code_names_are_there() -> None:
    sources = [path for name in ("crdtmesh", "gossip", "simulations") for path in (ROOT / name).rglob("*.py")]
    named = {(path.name, page) for path in sources for page in re.findall(r"\bdocs/[\w/-]+(?:\.md)?", path.read_text())}

    assert named
    assert [] == [(path, page) for path, page in sorted(named) if not (ROOT / page).exists()]


def _anchors(page: Path) -> set[str]:
    """Returns a page's link anchors, as GitHub derives them from its headings."""
    headings = re.findall(r"^#+ (.+)$", page.read_text(), re.MULTILINE)
    return {re.sub(r"[^\w\- ]", "", heading.lower()).replace(" ", "-") for heading in headings}


def _rows(page: Path, heading: str) -> dict[str, str]:
    """First and second column of the table under a heading."""
    section = page.read_text().partition(f"{heading}\n")[2].partition("\n## ")[0]
    return {match["name"]: match["second"].strip() for match in ROW.finditer(section)}


def _shown(value: object) -> str:
    if value in (None, ()):
        return "none"
    return str(value).lower() if isinstance(value, bool) else str(value)

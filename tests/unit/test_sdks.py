"""Checks the metadata of the SDK packages, without needing their toolchains."""

from __future__ import annotations

import re
import runpy
import shutil
from pathlib import Path

from crdtmesh.crdts import registry

ROOT = Path(__file__).parents[2]


def test_editors_offer_every_data_type_in_typescript() -> None:
    (names,) = re.findall(
        r"export type TypeName =(.*?)\n\n", (ROOT / "sdks/typescript/src/state.ts").read_text(), re.DOTALL
    )

    assert list(registry.names()) == re.findall(r"'(\w+)'", names)


def test_the_readme_of_the_python_package_stands_alone() -> None:
    linked = runpy.run_path(str(ROOT / "scripts" / "package_readme.py"))["linked"]
    text = linked((ROOT / "README.md").read_text(), "https://git.example.org/ann/mesh")

    links = re.findall(r'\]\(([^)]+)\)|(?:src|href)="([^"]+)"', text)
    assert len(links) > 20
    assert [] == [link for pair in links for link in pair if link and not link.startswith(("https://", "#"))]


def test_one_script_says_where_the_repository_is(tmp_path: Path) -> None:
    script = runpy.run_path(str(ROOT / "scripts" / "set_repository.py"))
    names, set_repository = script["names"], script["set_repository"]
    old = names(ROOT)
    for name in ("go/go.mod", "go/mesh.go", "go/README.md", "typescript/package.json"):
        (tmp_path / "sdks" / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(ROOT / "sdks" / name, tmp_path / "sdks" / name)
    for address in ("https://git.example.org/ann/mesh", "https://git.example.org/ben/mesh"):
        set_repository(tmp_path, address, (path for path in tmp_path.rglob("*") if path.is_file()))
    module = "git.example.org/ben/mesh/sdks/go"

    assert ("https://git.example.org/ben/mesh", module) == names(tmp_path)
    assert f'"{module}/internal/wire"' in (tmp_path / "sdks/go/mesh.go").read_text()
    assert "(https://git.example.org/ben/mesh/blob/main/docs/" in (tmp_path / "sdks/go/README.md").read_text()
    assert not [path for path in tmp_path.rglob("*.*") if old[1] in path.read_text()]

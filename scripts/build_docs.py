"""Builds the documentation site from the repository's Markdown files, with Zensical: `make docs`.

The Markdown is written for a forge, where a link may lead to any file of the repository. A site has only its own
files, so the pages are first copied to a staging directory, together with everything that they link to. The navigation
is read from `docs/README.md`. A broken link or anchor fails the build.
"""

from __future__ import annotations

import json
import os
import re
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Final

ROOT: Final = Path(__file__).resolve().parent.parent
DOCS: Final = ROOT / "docs"
SETTINGS: Final = ROOT / "scripts" / "site"
MERMAID: Final = SETTINGS / "node_modules" / "@mermaid-js" / "tiny" / "dist" / "mermaid.tiny.js"

_LINK: Final = re.compile(
    r"\[(?P<text>(?:[^\[\]`]|`[^`]*`)*)\]\((?!https?:|#)(?P<path>[^)#\s]+)(?P<anchor>#[^)\s]*)?\)"
)
_HTML_LINK: Final = re.compile(r'(?P<attribute>href|src)="(?!https?:|#)(?P<path>[^"]+)"')
_FENCE: Final = re.compile(r"(^ *```.*?^ *```$)", re.MULTILINE | re.DOTALL)

# Pages for contributors would crowd the guides out of the search results.
_NOT_SEARCHED: Final = "---\nsearch:\n  exclude: true\n---\n"
_FOR_CONTRIBUTORS: Final = ("docs/internals", "simulations", "tests")


def staged_path(source: Path) -> Path:
    """Returns where a file of the repository is on the site. Source code gets `.txt`, so that browsers display it."""
    path = source.relative_to(DOCS) if source.is_relative_to(DOCS) else "repository" / source.relative_to(ROOT)
    if path.name == "README.md":
        return path.with_name("index.md")
    return path if path.suffix in {".md", ".png", ".svg"} else path.with_name(f"{path.name}.txt")


def stage(pages: Path) -> None:
    """Copies the manual, and every file that it links to directly or indirectly, into `pages`."""
    pending = sorted(DOCS.rglob("*.md"))
    while pending:
        source = pending.pop()
        target = pages / staged_path(source)
        if target.exists():
            continue
        target.parent.mkdir(parents=True, exist_ok=True)
        if source.suffix == ".md":
            is_searched = not str(source.relative_to(ROOT)).startswith(_FOR_CONTRIBUTORS)
            target.write_text(("" if is_searched else _NOT_SEARCHED) + _relinked(source, pending))
        else:
            shutil.copyfile(source, target)


def _relinked(page: Path, linked: list[Path]) -> str:
    """Returns a page with its links adapted to the site, and appends the files that it links to to `linked`."""

    def destination(path: str) -> str | None:
        found = (page.parent / path).resolve()
        if not found.exists():
            sys.exit(f"{page.relative_to(ROOT)}: broken link to {path}")
        if found.is_dir() and not (found := found / "README.md").exists():
            return None
        linked.append(found)
        return os.path.relpath(staged_path(found), staged_path(page).parent)

    def markdown(link: re.Match[str]) -> str:
        path = destination(link["path"])
        return link["text"] if path is None else f"[{link['text']}]({path}{link['anchor'] or ''})"

    def html(link: re.Match[str]) -> str:
        return f'{link["attribute"]}="{destination(link["path"])}"'

    parts = _FENCE.split(page.read_text())
    parts[::2] = [_HTML_LINK.sub(html, _LINK.sub(markdown, prose)) for prose in parts[::2]]
    return "".join(parts)


def navigation() -> list[object]:
    """Returns the site's navigation: the sections of `docs/README.md`, with each page under its first link."""
    sections: list[object] = [{"Overview": "repository/index.md"}, {"Contents": "index.md"}]
    seen = set()
    for section in (DOCS / "README.md").read_text().split("\n## ")[1:]:
        entries = []
        for link in _LINK.finditer(section):
            if (path := str(staged_path((DOCS / link["path"]).resolve()))) not in seen:
                seen.add(path)
                entries.append({link["text"][0].upper() + link["text"][1:]: path})
        if entries:
            sections.append({section.partition("\n")[0]: entries})
    return sections


def build(folder: Path) -> Path:
    """Builds the site below `folder`, and returns its directory. Exits if a link is broken."""
    if not MERMAID.exists():
        if shutil.which("npm") is None:
            sys.exit("the site's diagrams need Mermaid, which is installed with npm; install Node.js first")
        subprocess.run(["npm", "ci", "--no-audit", "--no-fund", "--loglevel=error"], cwd=SETTINGS, check=True)  # noqa: S607
    for name in ("pages", "site", ".cache"):
        shutil.rmtree(folder / name, ignore_errors=True)
    stage(folder / "pages")
    (folder / "pages" / "assets").mkdir()
    shutil.copyfile(MERMAID, folder / "pages" / "assets" / "mermaid.js")
    settings = (SETTINGS / "mkdocs.yml").read_text()
    (folder / "mkdocs.yml").write_text(f"{settings}nav: {json.dumps(navigation())}\n")
    if subprocess.run([sys.executable, "-m", "zensical", "build", "--strict"], cwd=folder, check=False).returncode:
        sys.exit("the site was not built; see the messages above")
    return folder / "site"


if __name__ == "__main__":
    site = build(Path(sys.argv[1]) if len(sys.argv) > 1 else ROOT / "build" / "docs")
    print(f"To read the manual at http://127.0.0.1:8000/, run: python3 -m http.server -b 127.0.0.1 -d {site}")

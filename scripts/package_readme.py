"""Builds the package's README with absolute links, because a package index lacks the repository's files."""

from __future__ import annotations

import re
from pathlib import Path
from typing import Any

from hatchling.metadata.plugin.interface import MetadataHookInterface


def linked(text: str, repository: str) -> str:
    """Returns the text with its relative links turned into links to the repository."""
    text = re.sub(r'(<img src=")(?!https:)', rf"\1{repository}/raw/main/", text)
    return re.sub(r'(\]\(|href=")(?!https:|#)', rf"\1{repository}/blob/main/", text)


class PackageReadme(MetadataHookInterface):
    """A build hook that sets the package's README."""

    def update(self, metadata: dict[str, Any]) -> None:
        """Adds the README."""
        text = linked(Path(self.root, "README.md").read_text(encoding="utf-8"), metadata["urls"]["Repository"])
        metadata["readme"] = {"content-type": "text/markdown", "text": text}

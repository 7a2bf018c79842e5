"""The source files of the Go and TypeScript SDKs that a new project needs. Wheels carry them for `crdtmesh new`.

The build runs this file before crdtmesh is installed, so it imports only the standard library.
"""

from pathlib import Path
from typing import Final

PACKAGED: Final = "crdtmesh/cli/actors/packaged"
"""The folder of these files in a wheel. It is laid out like a checkout."""

_PATTERNS: Final = {
    "go": ("README.md", "go.mod", "go.sum", "*.go", "internal/wire/*.go"),
    "typescript": ("README.md", "package.json", "tsconfig.json", "src/**/*.ts"),
}


def source_files(checkout: Path, language: str) -> list[Path]:
    """Returns the files of one SDK, without its tests."""
    sdk = checkout / "sdks" / language
    paths = [path for pattern in _PATTERNS[language] for path in sorted(sdk.glob(pattern))]
    return [path for path in paths if not path.name.endswith("_test.go")]


def packaged_files(checkout: Path) -> dict[str, Path]:
    """Returns the files of both SDKs and their licence, by their paths in a wheel."""
    paths = [checkout / "LICENSE", *(path for language in _PATTERNS for path in source_files(checkout, language))]
    return {f"{PACKAGED}/{path.relative_to(checkout).as_posix()}": path for path in paths}

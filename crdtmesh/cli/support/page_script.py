"""The script for pages, which commands copy into projects."""

from importlib import resources


def script_files() -> dict[str, bytes]:
    """Returns the script for pages and its type declarations, by their names."""
    folder = resources.files("crdtmesh") / "edge" / "pages" / "script"
    return {name: (folder / name).read_bytes() for name in ("mesh.js", "mesh.d.ts")}

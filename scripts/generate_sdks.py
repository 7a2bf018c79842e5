"""Regenerates the wire code of the SDKs in `sdks/` from `proto/`.

`python scripts/generate_sdks.py [TARGET [LANGUAGE]]`

Each language's generator is pinned by its SDK's lock file. This needs Go, and `npm ci` in `sdks/typescript`.
"""

from __future__ import annotations

import subprocess
import sys
import tempfile
from collections.abc import Sequence
from importlib import resources
from pathlib import Path

from grpc_tools import protoc

ROOT = Path(__file__).resolve().parent.parent
SOURCES = ROOT / "proto"
SDKS = ROOT / "sdks"
GO = Path("go") / "internal" / "wire"
TYPESCRIPT = Path("typescript") / "src" / "wire"

FILES = [
    *(f"crdtmesh/v1/{name}.proto" for name in ("actors", "cluster", "kept_calls", "shortcuts", "state")),
    *(f"crdtmesh/v1/{name}.proto" for name in ("streams", "tickets", "values")),
    *(f"spawn/actors/{name}.proto" for name in ("actor", "protocol")),
]


LANGUAGES = ("go", "typescript")


def generate(target: Path, languages: Sequence[str] = LANGUAGES) -> None:
    """Writes the generated files of these languages below `target`, which is laid out as `sdks/`.

    Raises:
        SystemExit: protoc refused a source.
    """
    if "go" in languages:
        with tempfile.TemporaryDirectory() as folder:
            plugin = f"{folder}/protoc-gen-go"
            build = ["go", "build", "-o", plugin, "google.golang.org/protobuf/cmd/protoc-gen-go"]
            subprocess.run(build, cwd=SDKS / "go", check=True)  # noqa: S603 - our own words
            # Generate one Go package. Its files then import none of ours, so they do not contain the module path.
            package = ",".join(f"M{name}=crdtmesh/wire" for name in FILES)
            _protoc(target / GO, f"--plugin={plugin}", f"--go_opt={package}", "--go_opt=module=crdtmesh/wire", out="go")
            _generate_test_messages(target, plugin, Path(folder))
    if "typescript" in languages:
        plugin = str(SDKS / "typescript" / "node_modules" / ".bin" / "protoc-gen-es")
        _protoc(target / TYPESCRIPT, f"--plugin={plugin}", "--es_opt=target=ts,import_extension=js", out="es")


def _generate_test_messages(target: Path, plugin: str, scratch: Path) -> None:
    """Generates the messages of Go's tests with both APIs. One program links both, so each gets its own package."""
    source = (SDKS / "conformance" / "payments.proto").read_text()
    for api in ("open", "opaque"):
        name = f"{api}.proto"
        (scratch / name).write_text(source.replace("package payments;", f"package {api};"))
        options = f"--go_opt=M{name}=testpb/{api},default_api_level=API_{api.upper()}"
        _protoc(target / GO.parent, f"-I{scratch}", f"--plugin={plugin}", options, out="go", files=[name])


def _protoc(target: Path, *options: str, out: str, files: Sequence[str] = FILES) -> None:
    target.mkdir(parents=True, exist_ok=True)
    well_known = str(resources.files("grpc_tools") / "_proto")
    if protoc.main(["protoc", f"-I{SOURCES}", f"-I{well_known}", *options, f"--{out}_out={target}", *files]) != 0:
        sys.exit("protoc refused the sources above")


if __name__ == "__main__":
    generate(Path(sys.argv[1]) if len(sys.argv) > 1 else SDKS, sys.argv[2:] or LANGUAGES)

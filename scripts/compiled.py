"""Runs Python with compiled cores, as released wheels have them: `python scripts/compiled.py -m simulations fresh`.

If a source has changed, it first compiles into `build/compiled`, which takes a few minutes. The checkout itself is not
modified. `compiled_cores.py` lists what is compiled.
"""

import hashlib
import os
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Final

ROOT: Final = Path(__file__).resolve().parent.parent
BUILDS: Final = ROOT / "build" / "compiled"


def digest() -> str:
    """Returns a hash of the build's inputs: the sources, the optimization level and the interpreter."""
    level = os.environ.get("CRDTMESH_COMPILE_LEVEL", "")
    found = hashlib.sha256(f"{sys.implementation.cache_tag} {level}".encode())
    for path in sorted([*ROOT.glob("crdtmesh/**/*.py"), *ROOT.glob("gossip/**/*.py"), *ROOT.glob("scripts/compiled*")]):
        found.update(str(path.relative_to(ROOT)).encode() + b"\0" + path.read_bytes())
    return found.hexdigest()[:16]


def install() -> Path:
    """Compiles and installs into a folder of this checkout, unless that was done; returns the folder."""
    folder = BUILDS / digest()
    if not folder.exists():
        print("compiling the cores: some minutes, once for each change", file=sys.stderr)
        shutil.rmtree(BUILDS, ignore_errors=True)
        draft = folder.with_suffix(".draft")
        command = [sys.executable, "-m", "pip", "install", "--quiet", "--no-deps", "--no-build-isolation"]
        environment = {**os.environ, "CRDTMESH_COMPILE": "1"}
        subprocess.run([*command, "--target", str(draft), str(ROOT)], check=True, env=environment)  # noqa: S603
        draft.rename(folder)
    return folder


def main() -> None:
    """Replaces this process with a Python that imports the compiled packages first."""
    path = os.pathsep.join([str(install()), str(ROOT)])
    environment = {**os.environ, "PYTHONPATH": path, "PYTHONSAFEPATH": "1"}
    environment.pop("CRDTMESH_COMPILE_LEVEL", None)  # a node would reject it as an unknown setting
    os.execve(sys.executable, [sys.executable, *sys.argv[1:]], environment)  # noqa: S606


if __name__ == "__main__":
    main()

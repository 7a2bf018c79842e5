"""`make install`, with scripts standing in for Python."""

import os
import shutil
import subprocess
from pathlib import Path

ROOT = Path(__file__).parents[2]

# `python3 -m venv .venv` makes an environment with pip.
SYSTEM = """#!/bin/sh
if [ "$2" = venv ]; then echo '#!/bin/sh' > .venv/bin/python; fi
"""


def test_an_environment_that_was_left_without_pip_is_made_whole(tmp_path: Path) -> None:
    # As Debian leaves it when python3-venv is missing.
    (tmp_path / ".venv" / "bin").mkdir(parents=True)
    for name, text in ((".venv/bin/python", "#!/bin/sh\nexit 1\n"), ("python3", SYSTEM)):
        (tmp_path / name).write_text(text)
        (tmp_path / name).chmod(0o755)
    for name in ("Makefile", "pyproject.toml"):
        shutil.copy(ROOT / name, tmp_path)

    subprocess.run(["make", "install", "PYTHON=./python3"], cwd=tmp_path, check=True, capture_output=True)

    assert (tmp_path / ".venv" / ".usable").exists()


def test_failed_compilation_says_that_plain_python_stays(tmp_path):
    python = tmp_path / "python"
    python.write_text("#!/bin/sh\necho '  compiling the cores: 10 % after 3 s'\necho 'cc: not found'\nexit 1\n")
    python.chmod(0o755)

    script = [ROOT / "scripts/install_compiled.sh", python]
    environment = {**os.environ, "TMPDIR": str(tmp_path)}
    said = subprocess.run(script, env=environment, check=True, capture_output=True, text=True).stdout

    assert "compiling the cores: 10 %" in said
    assert "stays in plain Python" in said
    assert ["cc: not found"] == [log.read_text().splitlines()[-1] for log in tmp_path.glob("tmp.*")]

"""The guide's mistake fails with a story, and its cure passes, beside the plugins that users have."""

import contextlib
import re
import subprocess
import sys
from pathlib import Path

import aiohttp
import pytest

from tests.unit.crdtmesh.testing.cluster.scenarios import passes, running, work

GUIDE = Path(__file__).parents[5] / "docs" / "guides" / "testing.md"
FILE = re.compile(r"Save this as `(?P<name>\w+\.py)`:\n\n```python\n(?P<text>.*?)^```$", re.MULTILINE | re.DOTALL)

# Tests of other plugins, which run in the same process after the simulated one.
NEIGHBOURS = """
import time

import pytest

BEGAN_S = time.time()

async def check_real_time():
    await asyncio.sleep(0.01)
    assert 0 < time.time() - BEGAN_S < 600

@pytest.mark.asyncio
async def test_with_pytest_asyncio():
    await check_real_time()

@pytest.mark.anyio
@pytest.mark.parametrize("anyio_backend", ["asyncio"])
async def test_with_anyio(anyio_backend):
    await check_real_time()
"""


def run_pytest(folder: Path, *arguments: str) -> str:
    command = [sys.executable, "-m", "pytest", "-q", "-p", "no:cacheprovider", *arguments]
    return subprocess.run(command, cwd=folder, capture_output=True, text=True, check=False, timeout=600).stdout


@pytest.mark.long
@pytest.mark.slow
def test_mistake_of_the_guide_fails_and_its_cure_passes_that_seed(tmp_path: Path) -> None:
    _, section = GUIDE.read_text().split("\n## Testing under faults\n")
    files = {match["name"]: match["text"] for match in FILE.finditer(section)}
    for name, text in files.items():
        (tmp_path / name).write_text(text)

    report = run_pytest(tmp_path)

    assert "Counterexample: seed" in report
    assert "attempt 2" in report
    assert "crdtmesh/" not in report
    (seeds,) = set(re.findall(r"pass (seeds=\[\d+\]) to @simulated", report))

    (tmp_path / "billing.py").write_text(files["billing.py"].replace("uuid.uuid4().hex[:8]", "order"))
    test = files["test_billing.py"].replace("thorough=True)", f"thorough=True, {seeds})")
    (tmp_path / "test_billing.py").write_text(test + NEIGHBOURS)

    assert "3 passed" in run_pytest(tmp_path, "-n", "1")


@pytest.mark.slow
def test_lifespan_of_the_guide_closes_its_pool_only_with_the_last_host() -> None:
    names = {"aiohttp": aiohttp, "contextlib": contextlib}
    exec(re.search(r"```python\n(users = .*?)```", GUIDE.read_text(), re.DOTALL)[1], names)
    system = running(lambda ctx: names["pool"].closed, concurrent=True)
    system.lifespan = names["lifespan"]

    async def test(cluster) -> None:
        cluster.stop("n2")
        cluster.crash("n3")
        await cluster.advance(5)
        assert not await work(cluster)
        cluster.stop("n1.host")
        await cluster.advance(5)
        assert names["pool"].closed

    passes(test, system, count=3)

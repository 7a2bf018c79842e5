"""The tutorial runs from top to bottom as it is written; only the loopback addresses are this test's own."""

import contextlib
import os
import re
import signal
from pathlib import Path

from tests.e2e.machine import SCRIPT, Machine
from tests.e2e.manual.guide_helpers import DOCS, check, commands
from tests.node_warnings import ABSENT_NODE, assert_no_warnings

PAGE = "getting-started/tutorial.md"
STEP = re.compile(r"sh node.sh (?P<verb>start|kill) (?P<number>\d)")
SAVED = re.compile(r"Save this as `(?P<name>[\w.]+)`:\n\n```\w+\n(?P<text>.*?)^```$", re.MULTILINE | re.DOTALL)


async def test_the_tutorial_prints_what_it_shows(tmp_path: Path) -> None:
    print(f"logs in {tmp_path}")
    network = f"127.77.{os.getpid() % 250 + 1}."  # the tutorial uses the default ports
    environment = {name: value for name, value in os.environ.items() if not name.startswith("CRDTMESH_")} | {
        "PATH": f"{SCRIPT.parent}{os.pathsep}{os.environ['PATH']}",
        "XDG_DATA_HOME": str(tmp_path),
        "XDG_CONFIG_HOME": str(tmp_path / "config"),
        "CRDTMESH_ENDPOINT": f"{network}1:9980",
    }
    machine = Machine(tmp_path, environment)
    for saved in SAVED.finditer((DOCS / PAGE).read_text()):
        (tmp_path / saved["name"]).write_text(saved["text"].replace("127.0.0.", network))

    running = set()
    killed = set()
    caused = []
    try:
        for line, expected in commands(PAGE):
            step = STEP.fullmatch(line)
            if step and running and not killed:
                await assert_no_warnings(tmp_path.glob("*.log"), [f"{network}{each}:9980" for each in running], caused)
            await check(machine, line.replace("127.0.0.", network), expected)
            if step and step["verb"] == "start":
                running.add(step["number"])
                killed.discard(step["number"])
            elif step:
                killed.add(step["number"])
                caused = [ABSENT_NODE]
                await assert_no_warnings(tmp_path.glob("*.log"), caused=caused)  # the next start empties the log
        assert [] == list(tmp_path.glob("*.pid"))
    finally:
        for left in tmp_path.glob("*.pid"):
            with contextlib.suppress(ProcessLookupError):
                os.kill(int(left.read_text()), signal.SIGKILL)

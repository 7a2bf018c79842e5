"""The peak memory and the rate of `crdtmesh import spawn`, with 10,000 and 100,000 states of 200 bytes.

Each size is imported once, into a new node. The memory is that of the command. The node's memory grows with the rows,
because it holds all states.
"""

from __future__ import annotations

import importlib
import json
import os
import re
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from benchmarks.harness import Options
from benchmarks.measures import Line
from benchmarks.nodes import start_node
from benchmarks.processes import ChildFailed, Children

CASES: Final = ("postgresql", "mariadb")
ROWS: Final = (10_000, 100_000)
STATE_BYTES: Final = 200


def run(children: Children, options: Options) -> Iterator[Line]:
    """Imports each size from each database."""
    servers = importlib.import_module("tests.stores.servers").SERVERS
    spawn = importlib.import_module("tests.stores.spawn_rows")
    state = spawn.encrypted(os.urandom(STATE_BYTES))
    for case in filter(options.wants, CASES):
        with servers[case](options.scratch_parent) as server:
            for rows in ROWS:
                url = server.new_database()
                carts = (spawn.Row(f"cart-{number}", state, "type.googleapis.com/shop.Cart") for number in range(rows))
                spawn.create_snapshots(url, carts)
                node = start_node(children, f"{case}-{rows}")
                peak_bytes, elapsed_s = _measure(url.text(with_password=True), spawn.KEY_TEXT, node.ready["grpc"], rows)
                yield _line(f"{case}_peak_bytes", rows, peak_bytes)
                yield _line(case, rows, rows / elapsed_s)


def _line(case: str, rows: int, figure: float) -> Line:
    return Line(
        bench="spawn_import",
        case=case,
        base=None,
        subject=f"import of {rows:,} rows",
        concurrency=1,
        ratio=None,
        base_rate=None,
        subject_rate=round(figure),
        server_cpu=None,
        p50_ms=None,
        p99_ms=None,
    )


def _measure(url: str, key: str, endpoint: str, rows: int) -> tuple[int, float]:
    """Runs an import. Returns its peak memory in bytes, and its duration in seconds."""
    command = [sys.executable, "-m", "crdtmesh.cli", "import", "spawn", url, "--parent=shop.Cart=cart", "--format=json"]
    environment = {**os.environ, "SPAWN_STATESTORE_KEY": key, "CRDTMESH_ENDPOINT": endpoint}
    began_s = time.monotonic()
    peak_kib = 0
    with subprocess.Popen(command, env=environment, stdout=subprocess.PIPE) as process:
        # `ru_maxrss` would be simpler, but a child inherits it from this process.
        while process.poll() is None:
            if found := re.search(r"VmHWM:\s+(\d+)", Path(f"/proc/{process.pid}/status").read_text()):
                peak_kib = int(found[1])
            time.sleep(0.05)
        output, _ = process.communicate()
    if process.returncode or json.loads(output)["rows"]["imported"] != rows:
        raise ChildFailed(f"expected {rows} imported rows, got {output!r:.500}")
    return peak_kib * 1024, time.monotonic() - began_s

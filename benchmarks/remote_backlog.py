"""The CPU time of a node's start with a backlog of `--jobs` outbox calls for a remote system that is unreachable."""

from __future__ import annotations

import socket
import time
from collections.abc import Iterator
from typing import Final

import psutil  # type: ignore[import-untyped]

from benchmarks.harness import Options
from benchmarks.measures import Line
from benchmarks.nodes import start_node
from benchmarks.processes import Children
from crdtmesh.sdk import Context, GCounter, System, action
from crdtmesh.sdk.sync import Client

CASES: Final = ("restart",)

_CALLS_PER_TURN: Final = 100

system = System("shop")


@system.actor("till", state=GCounter)
class Till:
    """Fills the backlog."""

    @action
    def sell(self, ctx: Context[GCounter]) -> None:
        """Requests `_CALLS_PER_TURN` durable calls."""
        ctx.state.increment()
        for number in range(_CALLS_PER_TURN):
            ctx.effect("orders", "take", {"number": number, "item": "milk"}, system="office", keep=True)


def run(children: Children, options: Options) -> Iterator[Line]:
    """Fills a node, starts it again, and reads its CPU time once `status` shows the whole backlog."""
    turns = options.jobs // _CALLS_PER_TURN
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        remote = f"office=127.0.0.1:{closed.getsockname()[1]}"
        arguments = ("--data-dir", str(children.folder("data")), "--remote", remote)
        node = start_node(children, "shop", actors=f"{__name__}:system", arguments=arguments)
        with Client(str(node.ready["grpc"]), timeout=120) as client:
            for _ in range(turns):
                client.invoke("shop", "till", "sell")
        children.stop_all()
        node = start_node(children, "shop", arguments=arguments)
        with Client(str(node.ready["grpc"]), timeout=120) as client:
            while client.status().remotes[0].backlog < turns * _CALLS_PER_TURN:
                time.sleep(1)
        times = psutil.Process(node.pid).cpu_times()
    yield Line(
        bench="remote_backlog",
        case="restart",
        base=None,
        subject="crdtmesh",
        concurrency=1,
        ratio=None,
        base_rate=None,
        subject_rate=times.user + times.system,
        server_cpu=None,
        p50_ms=None,
        p99_ms=None,
        unit=f"CPU seconds with {turns * _CALLS_PER_TURN:,} calls",
    )

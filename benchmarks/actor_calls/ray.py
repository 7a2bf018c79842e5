"""Ray on loopback. One actor holds all counters and products in memory, because each Ray actor is a process.

With the argument `serve` this module runs the Ray node, and otherwise it is a client.
"""

from __future__ import annotations

import json
import os
import signal
import sys
import tempfile
from collections import Counter
from pathlib import Path
from typing import Any, Final
from unittest import mock

from benchmarks.actor_calls import workloads
from benchmarks.load import Job, announce, run_client
from benchmarks.measures import Sample
from benchmarks.peers import PYTHON_314
from benchmarks.processes import Children, Server

# Ray reads these when it is imported. Despite its name, the second also applies on Linux, where it keeps Ray from
# replacing the loopback address with a public one.
_OFFLINE: Final = {"RAY_USAGE_STATS_ENABLED": "0", "RAY_ENABLE_WINDOWS_OR_OSX_CLUSTER": "0"}
_OPTIONS: Final = {"_node_ip_address": "127.0.0.1", "namespace": "benchmarks", "log_to_driver": False}
_ACTOR: Final = "accounts"
_OBJECT_STORE_BYTES: Final = 100 * 2**20
_RECORD_BYTES: Final = 64


class Accounts:
    """The actor."""

    def __init__(self, folder: str) -> None:
        # Preallocated, so that a sync writes no metadata.
        self._file = os.open(Path(folder, "products"), os.O_WRONLY | os.O_CREAT)
        os.write(self._file, bytes(workloads.PRODUCTS * _RECORD_BYTES))
        os.fsync(self._file)
        self._counts: Counter[str] = Counter()
        self._products: dict[str, dict[str, object]] = {}
        for number in range(workloads.PRODUCTS):
            self.put(workloads.product_key(number), 0)

    def put(self, key: str, cents: int) -> int:
        """Replaces a product and returns its price."""
        self._products[key] = {"name": key, "cents": cents}
        return cents

    def synced_put(self, key: str, cents: int) -> int:
        """Like `put`, with the least work that makes the change durable: one write and one sync."""
        self.put(key, cents)
        os.pwrite(self._file, json.dumps(self._products[key]).encode(), cents % workloads.PRODUCTS * _RECORD_BYTES)
        os.fdatasync(self._file)
        return cents

    def increment(self, name: str) -> int:
        """Increments a counter and returns it."""
        self._counts[name] += 1
        return self._counts[name]

    def echo(self, _name: str, text: str) -> str:
        """Returns the text."""
        return text


def start(children: Children) -> tuple[list[Server], str]:
    """Starts the node with its actor, and returns it with its address."""
    command = [__name__, "serve", str(children.folder("ray-data"))]
    server = children.server("ray", command, timeout_s=90, python=PYTHON_314)
    return [server], server.address


def _import_ray() -> Any:
    os.environ.update(_OFFLINE)
    import ray

    return ray


def serve(data_folder: str) -> None:
    """Runs a node and the actor until SIGTERM, which Ray turns into `SystemExit`."""
    ray = _import_ray()
    # Ray's API server queries the cloud providers' metadata addresses, even with usage statistics off. Calls do not
    # need it. If a release of Ray renames the method, `patch` raises and nothing starts.
    without_api_server = mock.patch("ray._private.node.Node.start_api_server")
    # Not in the scratch folder, whose path may be too long for Ray's Unix sockets.
    with without_api_server, tempfile.TemporaryDirectory(prefix="ray", ignore_cleanup_errors=True) as folder:
        try:
            node = ray.init(
                address="local",
                include_dashboard=False,
                num_gpus=0,
                resources={"TPU": 0},  # on a machine with TPUs, Ray would query a metadata address too
                object_store_memory=_OBJECT_STORE_BYTES,
                _temp_dir=folder,
                **_OPTIONS,
            )
            actor = ray.remote(Accounts).options(name=_ACTOR).remote(data_folder)
            ray.get(actor.echo.remote("", ""))
            announce(address=node.address_info["gcs_address"])
            while True:
                signal.pause()
        finally:
            ray.shutdown()


async def client(job: Job) -> Sample:
    """Runs the work of `job.case`."""
    ray = _import_ray()
    with ray.init(address=job.address, **_OPTIONS):
        actor = ray.get_actor(_ACTOR)
        if job.case in workloads.PUTS:
            return await workloads.price_changes(getattr(actor, job.case).remote, job)
        return await workloads.measure(job, echo=actor.echo.remote, increment=actor.increment.remote)


if __name__ == "__main__":
    if sys.argv[1] == "serve":
        serve(sys.argv[2])
    else:
        run_client(client)

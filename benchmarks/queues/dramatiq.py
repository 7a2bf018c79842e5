"""Dramatiq with its default workers: a process for each core, with eight threads each.

Its client blocks, so each job in flight has a thread.
"""

from __future__ import annotations

import asyncio
import os
import sys
from concurrent.futures import ThreadPoolExecutor
from typing import Any, Final

import dramatiq
from dramatiq.brokers.redis import RedisBroker
from dramatiq.results import Results
from dramatiq.results.backends import RedisBackend

from benchmarks.load import Job, drive, payload, run_client, verify
from benchmarks.measures import Sample
from benchmarks.processes import Children, Server
from benchmarks.systems.redis_servers import start_redis

_ADDRESS: Final = "BENCHMARKS_REDIS"
"""The variable that gives the worker processes the address of Redis."""


def start(children: Children, nodes: int, _in_flight: int) -> tuple[list[Server], str]:
    """Starts Redis and the workers, and returns them with the address of Redis."""
    servers = start_redis(children, nodes)
    address = servers[0].address
    command = ["env", f"{_ADDRESS}={address}", sys.executable, "-m", "dramatiq", f"{__name__}:set_up_worker"]
    workers = children.server("dramatiq", ["benchmarks.systems.program", address.rpartition(":")[2], *command])
    return [*servers, workers], address


def set_up_worker() -> None:
    """Dramatiq calls this in each worker process."""
    _declare(os.environ[_ADDRESS])


def _declare(address: str) -> Any:
    broker = RedisBroker(url=f"redis://{address}")
    broker.add_middleware(Results(backend=RedisBackend(url=f"redis://{address}")))
    dramatiq.set_broker(broker)
    return dramatiq.actor(lambda text: text, actor_name="echo", store_results=True)


async def client(job: Job) -> Sample:
    """Runs jobs and checks their results."""
    echo = _declare(job.address)

    def run(text: str) -> None:
        verify(text, echo.send(text).get_result(block=True, timeout=30_000))

    with ThreadPoolExecutor(job.concurrency) as threads:

        async def call(number: int) -> None:
            await asyncio.get_running_loop().run_in_executor(threads, run, payload(number).decode())

        await call(0)  # waits for the workers to start
        return await drive(call, job)


if __name__ == "__main__":
    run_client(client)

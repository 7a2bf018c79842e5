"""arq with one worker for each Redis server.

arq polls for jobs and for results, by default every 500 ms, which would limit its rate to that of its sleeps. So it
polls every millisecond if one job is in flight. With many jobs in flight it polls every 50 ms, which costs it less CPU
time for each job.

arq needs redis-py 5, so it is not in the extra `bench`. Install it with `pip install arq`.
"""

from __future__ import annotations

import sys

from arq import create_pool
from arq.connections import RedisSettings
from arq.worker import Worker

from benchmarks.load import Job, announce, drive, payload, run_client, run_loop, verify
from benchmarks.measures import Sample
from benchmarks.processes import Children, Server
from benchmarks.systems.redis_servers import start_redis


def start(children: Children, nodes: int, in_flight: int) -> tuple[list[Server], str]:
    """Starts Redis and the workers, and returns them with the address of the primary."""
    servers = start_redis(children, nodes)
    address = servers[0].address
    workers = [children.server("arq", [__name__, "worker", address, str(in_flight)]) for _ in range(nodes)]
    return [*servers, *workers], address


def _poll_s(in_flight: int) -> float:
    return 0.001 if in_flight == 1 else 0.05


async def echo(_context: object, text: str) -> str:
    """The job."""
    return text


async def _work(address: str, in_flight: int) -> None:
    settings = RedisSettings.from_dsn(f"redis://{address}")
    worker = Worker([echo], redis_settings=settings, poll_delay=_poll_s(in_flight), handle_signals=False)
    announce(address=address)
    await worker.async_run()


async def client(job: Job) -> Sample:
    """Runs jobs and checks their results."""
    pool = await create_pool(RedisSettings.from_dsn(f"redis://{job.address}"))

    async def call(number: int) -> None:
        text = payload(number).decode()
        submitted = await pool.enqueue_job("echo", text)
        verify(text, await submitted.result(poll_delay=_poll_s(job.concurrency)))

    sample = await drive(call, job)
    await pool.aclose()
    return sample


if __name__ == "__main__":
    if sys.argv[1] == "worker":
        run_loop(_work(sys.argv[2], int(sys.argv[3])))
    else:
        run_client(client)

"""One NATS server with `sync_interval: always`, a work-queue stream on disk, and a durable pull consumer."""

from __future__ import annotations

import contextlib
import functools
import json

import nats

from benchmarks.load import Job, run_client
from benchmarks.measures import Sample
from benchmarks.processes import Children, Server
from benchmarks.queues.round_trips import Received, drive_messages
from crdtmesh.trial.local_node import free_ports


def start(children: Children, _nodes: int, _in_flight: int) -> tuple[list[Server], str]:
    """Starts the server, and returns it with its address."""
    (port,), folder = free_ports(1), children.folder("nats")
    configuration = folder / "nats.conf"
    configuration.write_text(
        f"listen: 127.0.0.1:{port}\njetstream {{ store_dir: {json.dumps(str(folder))}, sync_interval: always }}\n"
    )
    server = children.server("nats", ["benchmarks.systems.program", str(port), "nats-server", "-c", str(configuration)])
    return [server], server.address


async def client(job: Job) -> Sample:
    """Publishes, consumes and acknowledges messages."""
    connection = await nats.connect(f"nats://{job.address}")
    stream = connection.jetstream()
    await stream.add_stream(name="work", subjects=["work"], retention="workqueue", storage="file")
    subscription = await stream.pull_subscribe("work", durable="consumer")

    async def consume(received: Received) -> None:
        while True:
            with contextlib.suppress(nats.errors.TimeoutError):
                for message in await subscription.fetch(job.concurrency):
                    await message.ack()
                    received(message.data)

    sample = await drive_messages(functools.partial(stream.publish, "work"), consume, job)
    await connection.flush()
    await connection.close()
    return sample


if __name__ == "__main__":
    run_client(client)

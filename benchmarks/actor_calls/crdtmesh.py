"""One node with one host and production defaults, called through the Python SDK."""

from __future__ import annotations

from dataclasses import dataclass

from benchmarks.actor_calls import workloads
from benchmarks.load import Job, run_client
from benchmarks.measures import Sample
from benchmarks.nodes import host_ready, start_cluster
from benchmarks.processes import Children, Server
from crdtmesh.sdk import Client, Context, System, action

SYSTEM_NAME = "calls"

system = System(SYSTEM_NAME)


@dataclass
class Count:
    """An opaque state, which has a single writer."""

    count: int = 0


@system.actor("account", unnamed=True, state=Count)
class Account:
    """A template whose instances count their calls."""

    @action
    def increment(self, ctx: Context[Count]) -> int:
        """Increments the count and returns it."""
        ctx.state.count += 1
        return ctx.state.count


@system.actor("worker", unnamed=True)
class Worker:
    """A template of stateless actors."""

    @action
    def echo(self, ctx: Context, text: str) -> str:
        """Returns its argument."""
        del ctx
        return text


def start(children: Children) -> tuple[list[Server], str]:
    """Starts the node, and returns it with its address."""
    servers = start_cluster(children, 1, actors=f"{__name__}:system")
    return servers, str(servers[0].ready["grpc"])


async def client(job: Job) -> Sample:
    """Runs the work of `job.case`."""
    async with Client(job.address) as mesh:
        await host_ready(lambda: mesh.invoke(SYSTEM_NAME, "probe", "echo", "", parent="worker"))
        return await workloads.measure(
            job,
            echo=lambda name, text: mesh.invoke(SYSTEM_NAME, f"echo-{name}", "echo", text, parent="worker"),
            increment=lambda name: mesh.invoke(SYSTEM_NAME, name, "increment", parent="account"),
        )


if __name__ == "__main__":
    run_client(client)

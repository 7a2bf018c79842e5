"""The three nodes of `three_nodes`, with a client that stays at the first. One map is acknowledged before its sync."""

from __future__ import annotations

from benchmarks import shared_actors
from benchmarks.actor_calls.workloads import PRODUCTS, price_changes
from benchmarks.load import Job, run_client
from benchmarks.measures import Sample
from benchmarks.nodes import start_cluster
from benchmarks.processes import Children, Server


def start(children: Children) -> tuple[list[Server], str]:
    """Starts the nodes, and returns them with their addresses, separated by commas."""
    arguments = ("--durability", "*unsynced=interval(200)")
    servers = start_cluster(children, 3, actors=f"{shared_actors.__name__}:system", arguments=arguments)
    return servers, ",".join(str(server.ready["grpc"]) for server in servers)


async def client(job: Job) -> Sample:
    """Changes prices, with a sync before each reply if `job.case` is `synced_put`."""
    name = "catalog" if job.case == "synced_put" else "unsynced"
    async with shared_actors.connect(job.address.split(","), "map") as nodes:
        await nodes.fill(name, PRODUCTS)
        nodes.stay_at_first()
        return await price_changes(lambda key, cents: nodes.put(name, key, cents), job)


if __name__ == "__main__":
    run_client(client)

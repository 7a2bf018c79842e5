"""No command or route visits all keys to answer about a few: each runs beside two sizes of store."""

import asyncio
import json
import shlex
from dataclasses import dataclass

import click
from aiohttp import ClientSession, ClientTimeout

from crdtmesh.cli.main import cli
from crdtmesh.sdk import Client, Context, System, action, applies, follows, timer
from crdtmesh.trial.local_node import LocalNode
from crdtmesh.ui import openapi
from tests.e2e.cli import crdtmesh, eventually
from tests.e2e.counting_node import COUNTER_VARIABLE, open_counter

TEST_TIMEOUT_S = 400.0

SMALL = 300
LARGE = 2_000

# A listing reads ahead by one key for each shard and type, so its count varies. A scan of one shard adds over 100.
VARIATION = 50

system = System("shop")


@dataclass
class Placed:
    count: int = 1


@system.actor("order", unnamed=True, state=dict, history="90d")
class Order:
    @action
    def place(self, ctx: Context) -> None:
        ctx.emit(Placed())

    @applies
    def placed(self, state: dict, event: Placed) -> None:
        state["count"] = event.count

    @timer(every="1d")
    def remind(self, ctx: Context) -> None:
        """Gives each order further entries in `_mesh`."""


@system.actor("books", state=dict)
class Books:
    """Has a companion entry for each order. They come before the orders in a listing."""

    @follows("order", from_start=True)
    def count(self, ctx: Context, event: Placed) -> None:
        ctx.state["count"] = ctx.state.get("count", 0) + event.count


@system.actor("worker")
class Worker:
    @action
    def work(self, ctx: Context) -> int:
        return 1

    @action
    def pack(self, ctx: Context, order: Placed) -> None:
        """Declares a field."""


# NEW stands for a name that no earlier round has used.
COMMANDS = (
    "invoke shop/NEW place --parent order",
    "history shop/NEW",
    "state get shop/NEW --parent order",
    "state get shop/NEW --parent order --type LWWRegister --read majority",
    "state explain shop/NEW --parent order",
    "state list shop/ --limit 5",
    "state list shop/NEW --parent order --read majority",
    "state list _mesh/ --limit 2",
    "state update shop/stock increment 1 --type PNCounter",
    "state delete shop/stock",
    "state swap shop/seat NEW",
    "state compare-and-set shop/seat NEW free",
    """state batch --system shop '[["stock", "PNCounter", "increment", 1]]'""",
    "state reclaim --dry-run",
    "table list shop",
    "table formats shop/lines --set NEW=decimal",
    "stream append shop/scans 1",
    "stream read shop/scans",
    "stream list shop",
    "stream trim shop/scans --all",
    "sync",
    "actors list",
    "actors stop shop/NEW",
    "actors delete shop/NEW",
    "actors spawn shop/order NEW-spawned",
    "submit shop/worker work --id NEW --follow",
    "job NEW",
    "subscriptions create shop/news NEW",
    "publish shop/news hello --keep",
    "subscriptions read shop/news NEW --count 1",
    "subscriptions delete shop/news NEW",
    "invoke shop/worker work --delay 1h --call-id NEW",
    "calls list --limit 5",
    "calls cancel shop NEW",
    "calls pause --system shop --actor worker",
    "calls resume --system shop --actor worker",
    "calls ignore-field shop/worker pack count",
    "calls retry --all",
    "calls drop --all",
    "lock shop/NEW-lock -- true",
    "once shop/NEW-once -- true",
    "status",
    "members list",
)

OTHER_COMMANDS = {
    "they need a page, and read only its sign-ins": ("pages invite", "pages list", "pages revoke"),
    "answer about all states": (
        *("sql", "mirror", "import spawn", "state restore", "table export", "table import"),
        *("actors check", "actors migrate", "actors rebuild", "calls forget"),
    ),
    "change the members": ("invite", "leave", "members remove", "members revoke"),
    "serve or watch as the routes do": ("ui", "state watch", "stream follow"),
    "wait for a message": ("actors subscribe",),
}

ORDER = "?key=o7&parent=order"
WORKER = {"system": "shop", "actor": "worker"}
PATH_VALUES = {"system": "shop", "key": "stock", "name": "log", "id": "0" * 32, "actor": "worker", "action": "work"}

# The routes come from the OpenAPI document. These need a query or a body.
QUERIES = {
    "get calls": "?seconds=0",
    "delete streams/{system}/{name}": "?all=true",
    "get events": "?entry_system=shop&entry_key=order%1Fo7",
    "get state/{system}": "?limit=5",
    **{f"get {view}/{{system}}/{{key}}": ORDER for view in ("state", "explain", "changes", "history")},
}
BODIES = {
    "post state/{system}/{key}": {"type": "PNCounter", "operations": [{"name": "increment"}]},
    "post state/{system}": {"updates": [{"key": "sold", "type": "PNCounter", "operations": [{"name": "increment"}]}]},
    "post streams/{system}/{name}": {"records": [{"value": 7}]},
    "post kept-calls/retry": {"ids": [PATH_VALUES["id"]]},
    "post kept-calls/pause": WORKER,
    "post kept-calls/resume": WORKER,
}
FIRST_MESSAGE_ENDS = {
    "get events": b'"complete"',
    "post streams/{system}/{name}/follow": b'"cursor"',
    "get streams/{system}/{name}/follow": b"data:",
    "get tables/{system}/{name}/follow": b"data:",
}


class CountingNode(LocalNode):
    def __init__(self, folder):
        path = folder / "visits"
        path.write_bytes(bytes(8))
        arguments = ("--discovery", "none", "--actors", f"{__name__}:system")
        super().__init__("a", folder, cluster="visits", arguments=arguments, environment={COUNTER_VARIABLE: str(path)})
        self._program = ("tests.e2e.counting_node", "up")
        self._counter = open_counter(path)

    async def visits_of(self, request):
        before = self._counter[0]
        await request
        return self._counter[0] - before


async def run_command(node, command):
    ran = await crdtmesh(*shlex.split(command), endpoint=node.grpc)
    assert 0 == ran.code, f"{command}: {ran.err}"


async def request_route(node, session, route):
    method, path = route.split(" ")
    url = f"http://{node.http}/mesh/v1/{path.format(**PATH_VALUES)}{QUERIES.get(route, '')}"
    body = json.dumps(BODIES.get(route)) if method == "post" else None
    async with session.request(method, url, data=body, headers={"Content-Type": "application/json"}) as response:
        assert 200 == response.status, f"{route}: {await response.text()}"
        last = FIRST_MESSAGE_ENDS.get(route)
        await (response.content.readuntil(last) if last else response.read())


async def run_round(node, name):
    """Returns the keys that each command and route visits."""
    visits = {each: await node.visits_of(run_command(node, each.replace("NEW", name))) for each in COMMANDS}
    async with ClientSession(timeout=ClientTimeout(60)) as session:
        for path, methods in openapi.document([])["paths"].items():
            for method in [each for each in methods if each != "parameters"]:
                route = f"{method} {path.removeprefix('/mesh/v1/')}"
                visits[route] = await node.visits_of(request_route(node, session, route))
    return visits


async def visits_beside(node, client, numbers):
    """Adds orders. Returns the lesser count of two rounds, which leaves out first sorts and maintenance tasks."""
    left = iter(numbers)

    async def place():
        for number in left:
            await client.invoke("shop", f"o{number}", "place", parent="order")

    async def is_counted():
        return (await client.invoke("shop", "books", "get") or {}).get("count", 0) >= numbers.stop

    await asyncio.gather(*(place() for _ in range(32)))
    assert await eventually(is_counted)
    first = await run_round(node, f"x{numbers.stop}-a")
    second = await run_round(node, f"x{numbers.stop}-b")
    return {request: min(first[request], second[request]) for request in first}


async def test_requests_visit_no_more_keys_beside_a_larger_store(tmp_path):
    node = CountingNode(tmp_path)
    try:
        await node.start()
        async with Client(node.grpc, timeout=60) as client:
            await client.submit("shop", "worker", "work", job_id=PATH_VALUES["id"])
            small = await visits_beside(node, client, range(SMALL))
            large = await visits_beside(node, client, range(SMALL, LARGE))
        assert {} == {each: (small[each], large[each]) for each in small if large[each] > small[each] + VARIATION}
        assert await node.visits_of(run_command(node, "actors list --instances")) >= LARGE
    finally:
        await node.kill()


def client_commands(group):
    for name in group.list_commands(click.Context(group)):
        command = group.get_command(click.Context(group), name)
        if isinstance(command, click.Group):
            yield from (f"{name} {each}" for each in client_commands(command))
        elif any("--endpoint" in parameter.opts for parameter in command.params):
            yield name


def test_each_command_that_calls_a_node_is_run_or_has_a_reason():
    not_run = {name for name in client_commands(cli) if not any(f"{each} ".startswith(f"{name} ") for each in COMMANDS)}
    assert {name for names in OTHER_COMMANDS.values() for name in names} == not_run

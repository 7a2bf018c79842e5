"""The shop's clients. Each feature is a function that makes one request and records its outcome in the model."""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections import Counter
from collections.abc import Awaitable, Callable
from decimal import Decimal

from crdtmesh.sdk import CallError, Client, InsufficientRights, LockLost, LockTaken
from tests.together.findings import Finding
from tests.together.model import ACCOUNTS, DORMANT, Outcome
from tests.together.world import World

TIMEOUT_S = 4.0
ATTEMPTS = 3
PAUSE_S = 1.0
MEMBER_TTL_S = 86_400

# A loaded machine can cause these at any time.
SLOWNESS = frozenset({"timeout", "mailbox_full", "peer_lost", "undone", "connection_lost", "not_connected"})
# The manual describes these for a node or host that is stopping, starting, sick or gone.
OUTAGE = SLOWNESS | {"draining", "host_lost", "no_host", "unknown_actor", "storage_failed"}


class Clients:
    """Uses all features at once during one step.

    Attributes:
        errors: the codes that the step may cause.
        write: the level of updates and of durable work.
        acknowledged: the number of successful requests of each feature.
        began_upgraded: no member ran the previous release when the step began.
    """

    def __init__(self, world: World, errors: frozenset[str], write: str) -> None:
        self.world, self.model, self.errors, self.write = world, world.model, errors, write
        self.acknowledged: Counter[str] = Counter()
        self.began_upgraded = world.has_new_commands
        self._stopping = asyncio.Event()
        self._tasks: list[asyncio.Task[None]] = []

    def start(self, *features: str) -> None:
        self._tasks += [asyncio.create_task(self._repeat(feature)) for feature in features]

    async def stop(self) -> None:
        """Lets each feature make one more request."""
        self._stopping.set()
        await asyncio.gather(*self._tasks)

    async def cancel(self) -> None:
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)

    async def _repeat(self, feature: str) -> None:
        is_last = False
        while not is_last:
            is_last = self._stopping.is_set()
            if await FEATURES[feature](self, f"{feature[:4]}-{next(self.world.numbers)}") == "applied":
                self.acknowledged[feature] += 1
            with contextlib.suppress(TimeoutError):
                await asyncio.wait_for(self._stopping.wait(), PAUSE_S * 2 * self.world.random.random())

    def any_client(self) -> Client:
        return self.world.random.choice(self.world.serving() or self.world.machines).client

    async def attempt(
        self, request: Callable[[Client], Awaitable[object]], *, is_crdt: bool = False, attempts: int = ATTEMPTS
    ) -> Outcome:
        """Makes a request that has an operation id, and retries it as the manual says: CRDTs at the same node."""
        outcome: Outcome = "not_applied"
        client = self.any_client()
        for _ in range(attempts):
            try:
                await request(client)
            except InsufficientRights:
                return outcome
            except CallError as error:
                if error.code not in self.errors:
                    self.world.findings.append(Finding(f"error {error.code}", str(error)))
                if error.outcome == "unknown":
                    outcome = "unknown"
            else:
                return "applied"
            await asyncio.sleep(0.2)
            client = client if is_crdt else self.any_client()
        return outcome

    async def call(self, actor: str, action: str, argument: object, name: str, parent: str = "") -> Outcome:
        """Calls a single-writer actor."""
        options = {"parent": parent, "operation_id": name, "timeout": TIMEOUT_S}
        return await self.attempt(lambda client: client.invoke("shop", actor, action, argument, **options))

    def options(self, name: str) -> dict:
        return {"operation_id": name, "write": self.write, "timeout": TIMEOUT_S}

    def record(self, name: str, outcome: Outcome, *books: str) -> Outcome:
        for book in books:
            self.model.books[book].record(name, outcome)
        return outcome


async def crdt_actor(clients: Clients, name: str) -> Outcome:
    amount, options = clients.world.random.randint(1, 1_000), clients.options(name)
    outcome = await clients.attempt(lambda at: at.invoke("shop", "takings", "add", amount, **options), is_crdt=True)
    clients.model.counts["takings"].record(amount, outcome)
    return outcome


async def single_writer(clients: Clients, name: str) -> Outcome:
    return clients.record(name, await clients.call("direct", "record", name, name), "direct")


async def template(clients: Clients, name: str, account: str = "") -> Outcome:
    """Also feeds the account's history and the projection `audit`."""
    world = clients.world
    account = account or world.random.choice([each for each in ACCOUNTS if each != DORMANT])
    amount = clients.model.amounts[name] = Decimal(world.random.randint(100, 999)).scaleb(-2)
    sale = {"sale": name, "amount": str(amount)}
    outcome = await clients.call(account, world.callers.action, sale, name, world.callers.template)
    return clients.record(name, outcome, account, f"history of {account}", "audit")


async def typed_map(clients: Clients, name: str) -> Outcome:
    options = clients.options(name)
    outcome = await clients.attempt(lambda at: at.invoke("shop", "prices", "put", name, **options), is_crdt=True)
    return clients.record(name, outcome, "prices")


async def document(clients: Clients, name: str) -> Outcome:
    options = clients.options(name)
    outcome = await clients.attempt(lambda at: at.invoke("shop", "board", "put", name, **options), is_crdt=True)
    return clients.record(name, outcome, "board")


async def table(clients: Clients, name: str) -> Outcome:
    """Imports a row, edits it, and repeats the import, which must not undo the edit."""
    if not clients.began_upgraded:
        return "not_applied"

    async def write(client: Client) -> None:
        rows = client.table("shop", "parcels", write=clients.write, timeout=TIMEOUT_S)
        await rows.insert_many([{"id": name, "note": ""}], if_exists="keep")
        await rows.insert({"id": f"draft of {name}", "note": ""}, if_exists="keep")
        await rows.update_many([name, f"draft of {name}"], note="checked")
        await rows.delete_many([f"draft of {name}"])
        await rows.update(name, note="packed")
        await rows.insert_many([{"id": name, "note": ""}], if_exists="keep")

    outcome = await clients.attempt(write, is_crdt=True)
    return clients.record(name, "applied" if outcome == "applied" else "unknown", "parcels")


async def stream(clients: Clients, name: str) -> Outcome:
    """Appends a record, and retries that at the same node."""
    if not clients.began_upgraded:
        return "not_applied"

    async def append(client: Client) -> None:
        scans = client.stream("shop", "scans", write=clients.write, timeout=TIMEOUT_S)
        for _ in range(2):
            await scans.append(name, operation_id=name)

    outcome = await clients.attempt(append, is_crdt=True)
    return clients.record(name, "applied" if outcome == "applied" else "unknown", "scans")


async def per_node_call(clients: Clients, name: str) -> Outcome:
    """Goes to the first machine, whose disk is never lost."""
    if not clients.model.release.has_offline_work:
        return "not_applied"
    options = {**clients.options(name), "node": clients.world.first.name, "delay": 0}
    outcome = await clients.attempt(lambda at: at.send("shop", "gateway", "record", name, **options))
    return clients.record(name, outcome, "gateway")


async def expiring_call(clients: Clients, name: str) -> Outcome:
    """Sends one call that must run in time, and one that must expire."""
    if not clients.model.release.has_offline_work:
        return "not_applied"
    late, options = clients.options(f"late {name}"), clients.options(name)
    await clients.attempt(lambda at: at.send("shop", "perishable", "record", name, expires="500ms", **late))
    outcome = await clients.attempt(lambda at: at.send("shop", "delayed", "record", name, expires="1h", **options))
    return clients.record(name, outcome, "delayed")


async def stock(clients: Clients, name: str) -> Outcome:
    amount = clients.world.random.choice((-7, -3, -1, 5, 6))

    async def change(client: Client) -> None:
        counter = client.counter("shop", "stock", kind="BoundedCounter", write=clients.write, timeout=TIMEOUT_S)
        await (counter.increment if amount > 0 else counter.decrement)(abs(amount), operation_id=name)

    outcome = await clients.attempt(change, is_crdt=True)
    clients.model.counts["stock"].record(amount, outcome)
    return outcome


async def expiry(clients: Clients, name: str) -> Outcome:
    """Writes an entry that must vanish, and one that must stay."""

    async def write(client: Client) -> None:
        for key, ttl in ((f"session/{name}", 1), (f"member/{name}", MEMBER_TTL_S)):
            await client.register("shop", key, ttl=ttl, write=clients.write, timeout=TIMEOUT_S).set(name)

    return clients.record(name, await clients.attempt(write), "members")


async def instance_ttl(clients: Clients, name: str) -> Outcome:
    """Writes an instance that must vanish, named after the time, and one that must stay."""
    if clients.began_upgraded:
        await clients.call(f"{time.monotonic():.0f}-{name}", "record", name, name, "guest")
    return clients.record(name, await clients.call("rita", "record", name, name, "regular"), "rita")


async def outbox(clients: Clients, name: str) -> Outcome:
    return clients.record(name, await clients.call("replies", "order", name, name), "outbox")


async def route(clients: Clients, name: str) -> Outcome:
    """The target of a forward refuses the first attempt, unless the previous release might skip it in the retry."""
    options = {"operation_id": name, "timeout": TIMEOUT_S}
    attempts = 1
    if clients.began_upgraded:
        attempts = ATTEMPTS
        with contextlib.suppress(CallError):
            await clients.any_client().invoke("shop", "desk", "pass_on", name, metadata={"fail": ""}, **options)
    outcome = await clients.attempt(lambda at: at.invoke("shop", "desk", "pass_on", name, **options), attempts=attempts)
    return clients.record(name, "applied" if outcome == "applied" else "unknown", "desk", "routed")


async def delayed_call(clients: Clients, name: str) -> Outcome:
    options = clients.options(name)
    outcome = await clients.attempt(lambda at: at.send("shop", "delayed", "record", name, delay=1, **options))
    return clients.record(name, outcome, "delayed")


async def job(clients: Clients, name: str) -> Outcome:
    return clients.record(name, await clients.call("replies", "charge", name, name), "nested", "replies")


async def topic(clients: Clients, name: str) -> Outcome:
    options = clients.options(name)
    outcome = await clients.attempt(lambda at: at.publish("shop", "news", name, keep=True, **options))
    return clients.record(name, outcome, "topic")


async def concurrent_calls(clients: Clients, name: str) -> Outcome:
    """Makes more calls at once than a host may run. They are not retried, because the actor has no state."""

    async def call(each: str) -> Outcome:
        outcomes: list[Outcome] = ["unknown"]

        async def take(client: Client) -> None:
            outcomes.append(await client.invoke("shop", "front", "take", each, timeout=TIMEOUT_S))

        await clients.attempt(take, attempts=1)
        return clients.record(each, outcomes[-1], "fronted")

    first, *_ = await asyncio.gather(*(call(f"{name}-{number}") for number in range(3)))
    return first


async def lock(clients: Clients, name: str) -> Outcome:
    """Two clients compete. A token must be new, and above those that were seen before it was requested."""
    earlier, tokens = clients.model.token, []

    async def hold(client: Client) -> None:
        with contextlib.suppress(LockTaken, LockLost):
            async with client.lock("shop", "safe", ttl=3, wait=TIMEOUT_S) as token:
                tokens.append(token)

    await asyncio.gather(clients.attempt(hold, attempts=1), clients.attempt(hold, attempts=1))
    if len({*tokens}) < len(tokens) or any(token <= earlier for token in tokens):
        clients.world.findings.append(Finding("lock", f"the tokens {tokens} followed {earlier}"))
    clients.model.token = max([earlier, *tokens])
    return "applied" if tokens else "not_applied"


async def remote_call(clients: Clients, name: str) -> Outcome:
    return clients.record(name, await clients.call("replies", "export", name, name), "office")


FEATURES: dict[str, Callable[[Clients, str], Awaitable[Outcome]]] = {
    feature.__name__: feature
    for feature in (
        *(crdt_actor, single_writer, template, typed_map, document, table, stock, expiry, instance_ttl),
        *(stream, per_node_call, expiring_call),
        *(outbox, route, delayed_call, job, topic, concurrent_calls, lock, remote_call),
    )
}
# Features without a request of their own, and the feature whose success shows that they had work.
DERIVED = {"history": "template", "projection": "template", "cron": "single_writer"}
# The features whose entries `state restore` puts back.
RESTORED = ("template", "typed_map", "expiry")

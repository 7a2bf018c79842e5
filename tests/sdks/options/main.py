"""Tries each option of version 0.3.0, and prints its result or its error; see `tests.sdks.node_versions`.

It uses the blocking client, which shares its methods with the asynchronous one.
"""

import asyncio
import os
import queue
import sys

from crdtmesh.sdk import CallError, Context, Refused, RegistrationRefused, Retry, System, action, listens
from crdtmesh.sdk.host.host import Host
from crdtmesh.sdk.sync import Client

NAME = "python"
system, prefetching, renaming, repeating = (System(NAME) for _ in range(4))
heard = queue.Queue()
hosts = []


@system.actor("order", unnamed=True)
@renaming.actor("cart", was="basket")
class Echo:
    @action
    def echo(self, ctx: Context, text: str) -> str:
        return text


@system.actor("desk")
class Desk(Echo):
    @action
    def refuse(self, ctx: Context, text: str) -> None:
        raise Refused("closed")

    @action
    def start(self, ctx: Context, name: str) -> None:
        ctx.submit("desk", name, "ok", answers="ended")

    @action
    def ended(self, ctx: Context, result: str | None = None) -> None:
        heard.put(result or ctx.error.reason)

    @action
    def poke(self, ctx: Context) -> None:
        ctx.effect("nobody", "echo", "", parent="order", existing=True)

    @action
    async def ask(self, ctx: Context) -> str:
        return await ctx.actor(NAME, "nobody", parent="order", existing=True).echo("ran")

    @action
    def book(self, ctx: Context) -> None:
        ctx.effect("ledger", "book", f"{NAME} effect", system="office")
        ctx.effect("ledger", "book", f"{NAME} outbox", system="office", keep=True)
        ctx.effect("ledger", "book", "never", system="office", delay=3_600, call_id=NAME)

    @action
    def cancel(self, ctx: Context) -> None:
        ctx.cancel_call(NAME, system="office")


@prefetching.actor("mail")
class Mail:
    @listens("mail", prefetch=1)
    def send(self, ctx: Context) -> None:
        pass


@repeating.actor("saga")
class Saga:
    @action(retry=Retry(attempts=2, repeat_calls=True))
    def run(self, ctx: Context) -> None:
        pass


async def serve(actors):
    host = Host(actors, sys.argv[1])
    hosts.append(asyncio.create_task(host.run()))
    await next(asyncio.as_completed([hosts[-1], host.registered.wait()]))


def report(label, attempt, /, *arguments, **options):
    try:
        result = attempt(*arguments, **options)
    except Refused as error:
        result = error.reason
    except (CallError, RegistrationRefused) as error:
        result = str(error)
    print(f"{label}: {result if isinstance(result, str | int) else 'ok'}", flush=True)


def try_options(client):
    def outcome_of(name):
        client.invoke(NAME, "desk", "start", name)
        return heard.get()

    def increment_twice():
        return [client.counter(NAME, "sold").increment(operation_id="1") for _ in range(2)][-1]

    report("answers", outcome_of, "echo")
    report("answers with an error", outcome_of, "refuse")
    report("existing call", client.actor(NAME, "nobody", parent="order", existing=True).echo, "ran")
    report("existing send", client.send, NAME, "nobody", "echo", "", parent="order", existing=True, delay=3_600)
    report("existing effect", client.invoke, NAME, "desk", "poke")
    report("existing nested call", client.invoke, NAME, "desk", "ask")
    report("stored send", client.send, NAME, "desk", "echo", "", write="majority")
    report("stored job", client.submit, NAME, "desk", "echo", "", write="majority")
    report("stored message", client.publish, NAME, "news", "ok", write="majority")
    report("reader's prefetch", lambda: next(client.subscribe(NAME, "news", name="reader", prefetch=1)).value)
    report("host's prefetch", client.run, serve(prefetching))
    report("was", client.run, serve(renaming))
    report("repeat_calls", client.run, serve(repeating))
    report("handle's operation id", increment_twice)
    report("list", lambda: client.state.list(NAME, "stock/")[0].key)
    with client.live(NAME, "stock/") as stock:
        report("watch", next, iter(stock))
        report("sync", stock.sync)


def try_remote(client):
    for _ in range(2):
        report("operation id", client.invoke, "office", NAME, "count", parent="tally", operation_id="1")
    report("refusal", client.invoke, "office", "desk", "refuse")
    report("existing call", client.invoke, "office", "nobody", "count", parent="tally", existing=True)
    report("one-way", client.send, "office", "ledger", "book", f"{NAME} one-way")
    report("durable", client.send, "office", "ledger", "book", f"{NAME} durable", write="majority")
    report("effects", client.invoke, NAME, "desk", "book")
    report("cancel", client.invoke, NAME, "desk", "cancel")


def main(address, mode):
    client = Client(address, timeout=60)
    if mode == "lock":
        with client.lock(NAME, "door") as token:
            report("token", lambda: token)
    else:
        client.run(serve(system))
        {"options": try_options, "remote": try_remote}[mode](client)
    os._exit(0)  # ends the hosts


if __name__ == "__main__":
    main(*sys.argv[1:])

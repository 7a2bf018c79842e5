"""Generated twins: a drawn operation at a node that has missed a drawn history, and the same once it is current.

    python -m tests.kinds.behind.twins --first 720001 --count 2000

The reply and the final state of both are equal, or the first is refused and changes nothing, or one of `limit_of`'s
limits applies. A hundred consecutive seeds share one simulated cluster and one way of being behind, which makes a seed
cheap. To repeat a failure, run its hundred.
"""

import argparse
import asyncio
import contextlib
import inspect
import sys
import time
from collections import Counter
from typing import NamedTuple

from crdtmesh.sdk import EntryUpdate, InvalidOperation
from tests.applications.machines import simulate
from tests.kinds.behind.actors import SHOP
from tests.kinds.behind.drawing import draw
from tests.kinds.behind.states import other
from tests.kinds.behind.story import NEW_NODES, WAYS, Failure, Result, Story, gather, is_refusal

SEEDS_PER_CLUSTER = 100

TWIN_WAYS = {**WAYS, **NEW_NODES, "fast clock": WAYS["healed"]}
del TWIN_WAYS["empty first"]  # that node is current once it is ready; "lost disk" does not wait for that

_NEW_RECORD = "new"


def way_of(seed):
    return [*TWIN_WAYS][(seed - 1) // SEEDS_PER_CLUSTER % len(TWIN_WAYS)]


class _Copy:
    """One of the two runs of a case, under a name of its own."""

    def __init__(self, case, name, story):
        self.case = case
        self._name = f"{{{name}}}" if case.kind == "entries" else name  # braces select one shard for all its entries
        self._story = story

    async def before(self, client):
        await self._history(client, self.case.before)

    async def missed(self, client):
        await self._history(client, self.case.missed)

    async def _history(self, client, steps):
        for step in steps:
            try:
                await self._perform(client, step)
            except InvalidOperation:
                assert step.handle == "table"  # the row exists, or is missing

    async def act(self, client):
        await self._story.wait(self.case.delay_s)
        return await self._perform(client, self.case.act)

    async def _perform(self, client, step):
        if step.handle == "state":
            return await self._perform_on_state(client, step)
        if step.handle == "table":
            handle = client.table(SHOP, self._name, read=step.level, write=step.level)
        else:
            handle = client.stream(SHOP, self._name, write=step.level)
        reply = getattr(handle, step.method)(*step.arguments, **step.options)
        if (step.handle, step.method) == ("table", "follow"):
            async with contextlib.aclosing(reply):
                return await anext(reply)
        if step.method == "follow":
            return await self._follow(reply)
        return await reply if inspect.isawaitable(reply) else [getattr(each, "value", each) async for each in reply]

    async def _perform_on_state(self, client, step):
        options, name = dict(step.options), self._name
        if "row" in options:
            name, options["parent"] = options.pop("row"), name
        if step.method == "update_together":
            updates = [EntryUpdate(name + end, *step.arguments) for end in ("", "2")]
            await client.state.update_together(SHOP, updates, **options)
            return None
        reply = getattr(client.state, step.method)(SHOP, name, *step.arguments, **options)
        if step.method == "list":
            return [each.value async for each in reply]
        found = await reply
        if step.method == "page":
            return [each.value for each in found[0]]
        # The value after an update is a local read.
        return None if step.method == "update" else getattr(found, "value", found)

    async def _follow(self, batches):
        """Returns the list that the follower fills. One record is appended after its first batch."""
        values = [record.value for record in (await anext(batches)).records]

        async def collect():
            async for batch in batches:
                values.extend(record.value for record in batch.records)

        self._story.start(collect())
        await self._story.client_at_office().stream(SHOP, self._name).append(_NEW_RECORD)
        return values

    async def state(self, client):
        if self.case.kind == "rows":
            return [row async for row in client.table(SHOP, self._name).where()]
        if self.case.kind == "entries":
            return [each.value async for each in client.state.list(SHOP, self._name)]
        records = client.stream(SHOP, self._name).read()
        return sorted([(str(record.value), record.at.year == 2001 and record.at) async for record in records])


class _Trio(NamedTuple):
    behind: Result
    done: Result
    untouched: Result


class _Twins(Story):
    async def run(self, cases, *, has_fast_clock):
        """Returns the results for each seed."""
        await self.begin()
        if has_fast_clock:
            self._cluster.skew(self._way.office, "3h")
        behind = {case.seed: _Copy(case, f"b{case.seed}.", self) for case in cases}
        twins = {case.seed: _Copy(case, f"t{case.seed}.", self) for case in cases}
        copies = dict(enumerate([*behind.values(), *twins.values()]))
        assert copies == await self.be_absent(copies)

        client = self.client_at_node()
        status, replies = await asyncio.gather(client.status(), self._each(behind, _Copy.act, client))
        assert status.standing.name != "current"
        await self.catch_up()
        office = self.client_at_office()
        untouched = await self._each(twins, _Copy.state, office)
        twin_replies = await self._each(twins, _Copy.act, client)
        await self.wait(2)
        states, twin_states = [await self._each(each, _Copy.state, office) for each in (behind, twins)]
        self.end()
        return {
            seed: _Trio(
                Result(replies[seed], states[seed]),
                Result(twin_replies[seed], twin_states[seed]),
                Result(None, untouched[seed]),
            )
            for seed in behind
        }

    def _each(self, copies, method, client):
        return gather({seed: method(copy, client) for seed, copy in copies.items()})


def limit_of(case, way):
    """Returns the stated limit that lets a case differ from its twin; empty if there is none."""
    act = case.act
    level = act.level or act.options.get("read") or act.options.get("write") or "local"
    is_query = case.kind == "rows" and act.method in ("where", "select", "count", "follow")
    if is_query or act.method in ("get", "list", "page", "read"):
        if level in ("local", "to(2)"):
            return "a read below a majority shows what its nodes have"
        misses_office = way == "only voter" or (way == "two return" and level == "majority")
        return "the voters that are read can lack a local write of another node" if misses_office else ""
    if case.kind == "entries":
        return _limit_of_an_entry(case, way, level)
    if case.is_retry and way not in NEW_NODES:
        if any(each.method == "trim" for each in case.missed):
            return "a node that lacks the first attempt recognises a retry only while its records exist"
        if way == "fast clock" and act.method == "append" and "at" not in act.options:
            return "without a time, a retry is recognised within ten minutes by the nodes' clocks"
    return ""


def _limit_of_an_entry(case, way, level):
    if case.act.method == "delete":
        return "a local removal removes what its node has seen" if level == "local" else ""
    if case.is_retry:
        return "" if way in NEW_NODES else "for CRDT state, a retry must use the same node"
    type_name, operation = case.act.arguments
    if type_name == "MVRegister" or operation.name == "remove":
        return "an update supersedes what its node has seen"
    return "of concurrent writes, that of the faster clock wins" if (type_name, way) == ("LWWMap", "fast clock") else ""


def _comparable(case, result):
    """Leaves out of a reply what may differ at any two nodes."""
    if isinstance(result.reply, Failure):
        return result
    if case.is_retry and case.kind == "streams":  # both sides may append, and reads show one copy
        return result._replace(reply=None)
    if case.act.options.get("cursor") == "":  # a follower may get a record before its removal arrives
        kept = {value for value, _ in result.state}
        return result._replace(reply=[each for each in result.reply if str(each) in kept])
    return result


def _breaks_its_promise(case, done):
    """Whether the twin itself is wrong, in a way in which both nodes could be."""
    options = case.act.options
    if isinstance(done.state, Failure) or (isinstance(done.reply, Failure) and done.reply.code != "invalid_operation"):
        return True
    if case.act.method == "trim":
        before, after = options.get("before"), options.get("after")
        return any(
            "all" in options or (at and before and at < before) or (after and (not at or at > after))
            for _, at in done.state
        )
    if options.get("cursor") == "now":
        return done.reply != [_NEW_RECORD]
    return case.kind == "streams" and len(set(done.state)) < len(done.state)


def check(first):
    """Runs the seeds of one cluster. Returns the count of each verdict, and a description of each wrong case."""
    name = way_of(first)
    way = TWIN_WAYS[name]
    cases = [draw(seed, way.voters) for seed in range(first, first + SEEDS_PER_CLUSTER)]
    results = simulate(
        lambda cluster: _Twins(cluster, way).run(cases, has_fast_clock=name == "fast clock"),
        other,
        nodes=way.voters,
        spare=way.spare,
        seed=first,
    )
    verdicts, wrong = Counter(), []
    for case in cases:
        behind, done, untouched = results[case.seed]
        if _breaks_its_promise(case, done):
            verdict = "wrong"
        elif _comparable(case, behind) == _comparable(case, done):
            verdict = "equal"
        elif is_refusal(behind, done=done, untouched=untouched):
            verdict = "refused"
        else:
            verdict = "limited" if limit_of(case, name) and not isinstance(behind.reply, Failure) else "wrong"
        verdicts[verdict] += 1
        if verdict == "wrong":
            wrong.append(f"{name}, {case.kind} {case.act.method}: {behind} instead of {done} in {case}")
    return verdicts, wrong


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--first", type=int, default=1, help="the first seed; its whole hundred is run")
    parser.add_argument("--count", type=int, default=SEEDS_PER_CLUSTER * len(TWIN_WAYS))
    arguments = parser.parse_args()
    total, start = Counter(), arguments.first - (arguments.first - 1) % SEEDS_PER_CLUSTER
    for first in range(start, arguments.first + arguments.count, SEEDS_PER_CLUSTER):
        verdicts, wrong = check(first)
        total += verdicts
        print(*wrong, f"{first}, {way_of(first)}: {dict(verdicts)}", sep="\n", flush=True)
    print(f"{dict(total)} in {time.process_time():.0f} s of CPU time")
    sys.exit(bool(total["wrong"]))


if __name__ == "__main__":
    main()

"""Clients that submit durable work at random nodes, and the checks of its outcomes."""

import asyncio
import contextlib
import itertools
import random
import time
from collections import Counter, defaultdict

from crdtmesh.sdk import CallError, Refused

SYSTEM = "work"
LEDGERS = ("delayed", "from-stateless", "from-opaque", "messages")

PAUSE_S = 0.25
"""The mean pause of each of the five clients between two tasks."""

# Far more than a takeover and the longest backoff take, also on a busy machine.
SETTLE_S = 180.0

CANCELLED = "cancelled"


class Load:
    """One client for each kind of durable work."""

    def __init__(self, hosts, seed):
        self._hosts = hosts
        self._random = random.Random(f"{seed}:load")
        self._numbers = itertools.count()
        self._tasks = set()
        self._is_stopped = False
        self.acknowledged = {ledger: set() for ledger in LEDGERS}
        self.refused = {ledger: set() for ledger in LEDGERS}
        self.jobs = []
        self.outcomes = defaultdict(set)

    async def prepare(self):
        """Writes the data that must exist before an upgrade begins."""

    async def run(self):
        """Submits work until `stop`."""
        await asyncio.gather(*(self._submit_all(kind) for kind in (*LEDGERS, "jobs")))

    def stop(self):
        self._is_stopped = True

    async def _submit_all(self, kind):
        while not self._is_stopped:
            # Concurrently, so that a node that does not answer holds up no other node's work.
            submit = self._job() if kind == "jobs" else self._task(kind, str(next(self._numbers)))
            task = asyncio.create_task(submit)
            self._tasks.add(task)
            await asyncio.sleep(self._random.expovariate(1 / PAUSE_S))

    def _client(self):
        return self._random.choice(self._hosts).client_of_crowd

    async def _task(self, ledger, task):
        client = self._client()
        try:
            if ledger == "delayed":
                await client.send(SYSTEM, ledger, "pay", task, delay=self._random.uniform(0, 20))
            elif ledger == "messages":
                await client.publish(SYSTEM, "orders", task, keep=True)
            else:
                await client.invoke(SYSTEM, f"{ledger.removeprefix('from-')}-source", "order", task)
        except CallError as error:
            if error.outcome == "not_applied":
                self.refused[ledger].add(task)
        else:
            self.acknowledged[ledger].add(task)

    async def _job(self):
        seconds = self._random.uniform(0, 3)
        with contextlib.suppress(CallError):
            job = await self._client().submit(SYSTEM, "worker", "work", seconds)
            self.jobs.append(job.id)
            if self._random.random() < 0.2:  # near its end, to race with its result
                await asyncio.sleep(seconds * self._random.uniform(0.8, 1.1))
                await self._client().job(job.id).cancel()
            await asyncio.gather(*(self._observe(host.client_of_crowd, job.id, 15) for host in self._hosts))

    async def _observe(self, client, job, timeout_s):
        """Records a job's outcome as one node reports it. Returns False if the node reports none."""
        try:
            self.outcomes[job].add(await client.job(job).result(timeout_s))
        except Refused as error:
            self.outcomes[job].add(error.reason)
        except CallError:
            return False
        return True

    async def _state(self, ledger):
        return await self._hosts[0].client.invoke(SYSTEM, ledger, "show")

    async def judge(self):
        """Waits for the pending work on a healthy mesh, and returns the broken guarantees."""
        await asyncio.gather(*self._tasks)
        deadline = time.monotonic() + SETTLE_S
        broken = []
        for ledger in self.acknowledged:
            state = await self._settled(ledger, deadline)
            broken += listed(f"{ledger}: acknowledged and lost", self.acknowledged[ledger] - set(state))
            broken += listed(f"{ledger}: applied after not_applied", self.refused[ledger] & set(state))
            broken += self._repeats(ledger, state)
        occurrences = await self._state("cron")
        broken += self._repeats("cron", occurrences) if occurrences else ["cron: nothing ran"]
        unfinished = {
            job
            for job, host in itertools.product(self.jobs, self._hosts)
            if not await self._observe(host.client, job, max(0.1, deadline - time.monotonic()))
        }
        changed = {job for job, outcomes in self.outcomes.items() if len(outcomes) > 1}
        broken += listed("jobs: no outcome at some node", unfinished) + listed("jobs: outcome changed", changed)
        return broken + listed(
            "nothing was acknowledged", {kind for kind, number in self.totals().items() if not number}
        )

    async def _settled(self, ledger, deadline):
        state = {}
        while True:
            with contextlib.suppress(CallError):
                state = await self._state(ledger)
            if self.acknowledged[ledger] <= set(state) or time.monotonic() > deadline:
                return state
            await asyncio.sleep(1)

    def _repeats(self, ledger, state):
        return listed(f"{ledger}: applied twice", {task for task, times in state.items() if times > 1})

    def totals(self):
        """Returns the number of acknowledged tasks of each kind."""
        totals = Counter({ledger: len(tasks) for ledger, tasks in self.acknowledged.items()})
        return {**totals, "jobs": len(self.jobs), CANCELLED: sum(CANCELLED in each for each in self.outcomes.values())}


def listed(problem, items):
    """Returns one line that counts the items and names the first few, or no line if there are none."""
    return [f"{problem}: {len(items)}, such as {', '.join(sorted(items)[:5])}"] if items else []

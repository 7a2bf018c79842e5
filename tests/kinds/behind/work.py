"""Rows for messages, delayed calls, schedules, pauses and jobs."""

import contextlib

from crdtmesh.sdk.client.queues import work_pages
from crdtmesh.wire.gen.crdtmesh.v1 import kept_calls_pb2
from tests.kinds.behind.actors import NEXT_MONTH_S, RUNS, SHOP, Tally
from tests.kinds.behind.cell import Cell

# --- Publish, CreateSubscription and Unsubscribe


class MessageForANewSubscriber(Cell):
    async def missed(self, client):
        await client.spawn(SHOP, self.name, parent="reader")

    async def act(self, client):
        await client.publish(SHOP, "news", self.name, keep=True)

    async def after(self, client):
        return RUNS["heard", self.name]


class MessageOfATurn(MessageForANewSubscriber):
    async def act(self, client):
        await client.actor(Tally, f"till-{self.name}").tell("news", self.name)


class MessageForADeletedSubscriber(Cell):
    async def before(self, client):
        await client.spawn(SHOP, self.name, parent="inbox")

    async def missed(self, client):
        await client.delete(SHOP, self.name, parent="inbox")

    async def act(self, client):
        await client.publish(SHOP, "mail", self.name, keep=True)

    async def after(self, client):
        return await self.listed(client, "inbox"), await self.value(client, "inbox") is not None


class SubscriptionCell(Cell):
    async def create(self, client):
        return await client.create_subscription(SHOP, self.name, "audit")

    async def end(self, client):
        return await client.unsubscribe(SHOP, self.name, "audit")

    after = end


class CreationOfAnEndedSubscription(SubscriptionCell):
    before = SubscriptionCell.create
    missed = SubscriptionCell.end
    act = SubscriptionCell.create


class EndOfANewSubscription(SubscriptionCell):
    missed = SubscriptionCell.create
    act = SubscriptionCell.end


class ReaderOfANewSubscription(SubscriptionCell):
    async def missed(self, client):
        await self.create(client)
        await client.publish(SHOP, self.name, "missed", keep=True)

    async def act(self, client):
        async with contextlib.aclosing(client.subscribe(SHOP, self.name, name="audit")) as messages:
            return (await anext(messages)).value


# --- delayed calls: CancelCall, DropCalls, RetryCalls, Schedule, PauseCalls, ResumeCalls and DropWork


class DelayedCell(Cell):
    async def send(self, client):
        await client.send(SHOP, "worker", "note", self.name, delay=NEXT_MONTH_S, call_id=self.name)

    missed = send

    async def after(self, client):
        return len(await self.kept(client))


class ReplacementOfANewCall(DelayedCell):
    act = DelayedCell.send


class ReplacementByATurn(DelayedCell):
    async def act(self, client):
        await client.actor(Tally, f"till-{self.name}").postpone(self.name)


class CancellationOfANewCall(DelayedCell):
    async def act(self, client):
        return await client.cancel_call(SHOP, self.name)


class CancellationByATurn(DelayedCell):
    async def act(self, client):
        await client.actor(Tally, f"till-{self.name}").revoke(self.name)


class DropOfANewCall(DelayedCell):
    async def act(self, client):
        return await client.drop_calls(self.name)


class DropByASelector(DelayedCell):
    async def missed(self, client):
        await client.send(SHOP, self.name, "note", self.name, parent="queue", delay=NEXT_MONTH_S)

    async def act(self, client):
        selector = kept_calls_pb2.WorkSelector(system=SHOP, actor=self.name, parent="queue")
        request = kept_calls_pb2.WorkRequest(selector=selector, phase="delayed")
        return sum([len(page.calls) async for page in work_pages(client, request, drops=True)])


class RetryOfANewDeadLetter(Cell):
    async def missed(self, client):
        await client.send(SHOP, "worker", "fail_once", self.name, delay=0.1)
        for _ in range(20):
            await self.story.wait(1)
            if rows := await self.kept(client, "given up"):
                self.id = rows[0].id
                return
        raise TimeoutError

    async def act(self, client):
        return await client.retry_calls(self.id)

    async def after(self, client):
        return RUNS["try", self.name], len(await self.kept(client))


class RetryOfADroppedDeadLetter(RetryOfANewDeadLetter):
    before = RetryOfANewDeadLetter.missed

    async def missed(self, client):
        await client.drop_calls(self.id)


class _Schedule(Cell):
    async def schedule(self, client):
        await client.schedule(SHOP, self.name, "note", self.name, parent="queue", cron="0 0 29 2 *")

    async def missed(self, client):
        await self.schedule(client)
        await self.story.wait(1.5)
        (self.row,) = await self.kept(client)

    async def after(self, client):
        return len(await self.kept(client))


class ReplacementOfANewSchedule(_Schedule):
    act = _Schedule.schedule


class DropOfANewSchedule(_Schedule):
    async def act(self, client):
        return await client.drop_calls(self.row.id)


class _Pause(Cell):
    async def pause(self, client):
        return (await client.pause_calls(SHOP, self.name, parent="queue")).has_changed

    async def resume(self, client):
        return (await client.resume_calls(SHOP, self.name, parent="queue")).has_changed

    after = resume


class PauseOfAResumedQueue(_Pause):
    before = _Pause.pause
    missed = _Pause.resume
    act = _Pause.pause


class EndOfANewPause(_Pause):
    missed = _Pause.pause
    act = _Pause.resume


class CallForAPausedQueue(_Pause):
    missed = _Pause.pause

    async def act(self, client):
        await client.send(SHOP, self.name, "note", self.name, parent="queue", delay=0.1)

    async def after(self, client):
        return RUNS["note", self.name]


class JobForAPausedQueue(CallForAPausedQueue):
    async def act(self, client):
        await client.submit(SHOP, self.name, "note", self.name, parent="queue")


# --- Job


class ResultOfANewJob(Cell):
    async def missed(self, client):
        await (await client.submit(SHOP, "worker", "note", self.name, job_id=self.name)).result(20)

    async def act(self, client):
        return await client.job(self.name).result(25)

    async def after(self, client):
        return RUNS["note", self.name]


class RepeatedJob(ResultOfANewJob):
    async def act(self, client):
        await client.submit(SHOP, "worker", "note", self.name, job_id=self.name)


class CancellationOfANewJob(DelayedCell):
    async def missed(self, client):
        await client.submit(SHOP, "worker", "note", self.name, job_id=self.name, delay=NEXT_MONTH_S)

    async def act(self, client):
        await client.job(self.name).cancel()

"""Which synchronous jobs share a thread, and with it their thread-local data."""

import asyncio
import contextlib
import threading
from types import SimpleNamespace

import pytest

from crdtmesh.sdk.host import job_turns
from crdtmesh.sdk.host.job_turns import JobHandlers
from crdtmesh.sdk.transport.refs import ActorRef

MAIL = ActorRef("s", "ann", "mail")


async def thread_of(handlers, ref=MAIL, action="send", then=lambda context: None):
    threads = []

    def handler(_, context):
        threads.append(threading.current_thread())
        then(context)

    context = SimpleNamespace(ref=ref, action=action, steps=SimpleNamespace(is_over=False))
    with contextlib.suppress(ZeroDivisionError):
        await handlers.in_thread(handler, None)(None, context)
    return threads[0]


@pytest.mark.parametrize(
    ("ref", "action", "is_shared"),
    [
        (MAIL, "send", True),
        (MAIL._replace(name="bob"), "send", True),
        (MAIL, "archive", False),
        (MAIL._replace(parent="fax"), "send", False),
    ],
)
async def test_thread_serves_only_the_jobs_of_one_action(ref, action, is_shared):
    handlers = JobHandlers()
    assert is_shared == (await thread_of(handlers) is await thread_of(handlers, ref, action))


@pytest.mark.parametrize(
    ("then", "idle_s"),
    [(lambda _: 1 / 0, 600), (lambda context: setattr(context.steps, "is_over", True), 600), (lambda _: None, 0.01)],
    ids=["failed", "cancelled", "idle"],
)
async def test_thread_ends_and_frees_its_local_data(then, idle_s, monkeypatch):
    monkeypatch.setattr(job_turns, "_IDLE_S_MAX", idle_s)
    handlers = JobHandlers()
    thread = await thread_of(handlers, then=then)
    thread.join(30)
    assert not thread.is_alive()
    assert thread is not await thread_of(handlers)


async def test_job_that_hangs_holds_up_neither_other_jobs_nor_the_exit():
    handlers, go_on = JobHandlers(), threading.Event()
    first = await thread_of(handlers)
    hanging = asyncio.create_task(thread_of(handlers, then=lambda _: go_on.wait()))
    await asyncio.sleep(0)
    try:
        assert first is not await thread_of(handlers)
    finally:
        go_on.set()
    assert (await hanging).daemon

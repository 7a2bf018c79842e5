"""The mirror's table of events, while a history is being read."""

import asyncio
from types import SimpleNamespace
from unittest import mock

from crdtmesh.mirror import journals


async def test_page_that_was_requested_before_a_deletion_does_not_skip_the_earlier_events(monkeypatch):
    stored, requested, may_answer = [], [], asyncio.Event()

    async def history_pages(_unary, _actor, after, **_):
        requested.append(after)
        if after:
            await may_answer.wait()
        places = [1] if len(requested) == 1 else range(after + 1, 3)
        events = [SimpleNamespace(place=place) for place in places]
        yield SimpleNamespace(life=1, beginning=SimpleNamespace(place=0), events=events)

    monkeypatch.setattr(journals, "history_pages", history_pages)
    monkeypatch.setattr(journals, "_event_row", lambda _name, _template, event: event.place)
    tables = mock.Mock(journals=[journals.EVENTS], add=lambda _, rows: stored.extend(rows))
    tables.forget_events = lambda *_: stored.clear()
    async with asyncio.TaskGroup() as tasks:
        reader = journals.Journals(mock.Mock(), "shop", tables, start=tasks.create_task, lock=mock.AsyncMock())
        reader.changed("order")
        await reader.are_read()
        reader.changed("order")
        await asyncio.sleep(0)

        reader.deleted("order")
        may_answer.set()
        await reader.are_read()

    assert [1, 2] == stored

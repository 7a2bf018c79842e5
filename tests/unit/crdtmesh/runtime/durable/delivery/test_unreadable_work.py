"""Queued work that a host cannot read waits for a host that can."""

import pytest

from crdtmesh.common.call_metadata import ATTEMPT_METADATA, JOB_METADATA
from crdtmesh.runtime.durable.tasks.retry import TRANSIENT_DELAY_MS, UPGRADE_MS_MAX
from crdtmesh.runtime.errors import ErrorCode
from crdtmesh.runtime.messages import CallExtra
from tests.unit.crdtmesh.runtime.durable.messages.consumer_groups_helpers import send
from tests.unit.crdtmesh.runtime.durable.messages.durable_messages_helpers import keeping, listening
from tests.unit.crdtmesh.runtime.mesh import ECHO, Node, definition, link_voters, raised, run

JOB = {JOB_METADATA: "job-1"}
each_kind = pytest.mark.parametrize("metadata", [{}, JOB], ids=["call", "job"])


def submit(node, metadata):
    node.call(ECHO, "echo", extra=CallExtra(dict(metadata), None, scheduled_ms=node.wall_ms))
    node.advance(100)


def cannot_read(host):
    (turn,) = host.take()
    host.answer([], [(turn.number, raised("unknown field 'note'", is_unreadable=True), ErrorCode.HANDLER_ERROR)])


@each_kind
def test_unreadable_task_uses_no_attempt_and_is_reported_until_its_host_is_replaced(metadata):
    node = Node()
    old = node.connect(definition(ECHO))
    submit(node, metadata)
    for _ in range(12):
        cannot_read(old)
        node.advance(TRANSIENT_DELAY_MS)
    cannot_read(old)
    assert ["unknown field 'note'"] == [report.message for report in node.runtime.reports.unreadable_work()]

    node.lose(old)
    new = node.connect(definition(ECHO))
    node.advance(TRANSIENT_DELAY_MS)
    (extra,) = [extra for batch in node.turns[new.id] for _, extra in batch.extras]
    assert ATTEMPT_METADATA not in extra.metadata
    assert [] == node.runtime.reports.unreadable_work()


@each_kind
def test_unreadable_task_becomes_a_dead_letter_after_a_day(metadata):
    node = Node()
    host = node.connect(definition(ECHO))
    submit(node, metadata)
    cannot_read(host)
    node.wall_ms += UPGRADE_MS_MAX
    node.advance(TRANSIENT_DELAY_MS)
    cannot_read(host)
    (key,) = node.runtime.dead_letters.keys()
    assert "unreadable: unknown field 'note'" == node.runtime.dead_letters.find(key).reason


def test_unreadable_direct_call_fails_at_once():
    node = Node()
    host = node.connect(definition(ECHO))
    call = node.call(ECHO, "echo")
    cannot_read(host)
    assert ErrorCode.HANDLER_ERROR is node.failure(call).code
    assert "unknown field 'note'" == node.failure(call).message


def test_unreadable_job_moves_to_another_host_of_its_node():
    node = Node()
    old, new = node.connect(definition(ECHO)), node.connect(definition(ECHO))
    submit(node, JOB)
    cannot_read(old)
    node.advance(TRANSIENT_DELAY_MS)
    assert 1 == len(new.take())


def test_unreadable_job_moves_to_another_node():
    a, b = Node("a"), Node("b")
    old, new = a.connect(definition(ECHO)), b.connect(definition(ECHO))
    link_voters(a, b)
    submit(a, JOB)
    run(1_000, a, b)
    cannot_read(old)
    run(TRANSIENT_DELAY_MS + 1_000, a, b)
    assert 1 == len(new.take())


def test_unreadable_message_waits_whether_its_consumer_is_local_or_at_a_peer():
    a, b = keeping("a"), keeping("b")
    hosts = [a.connect(listening()), b.connect(listening())]
    link_voters(a, b)
    run(6_000, a, b)
    send(a, 1, 2)
    run(1_000, a, b)
    for host in hosts:
        cannot_read(host)
    assert [1, 1] == [len(node.runtime.reports.unreadable_work()) for node in (a, b)]

    run(TRANSIENT_DELAY_MS + 1_000, a, b)
    batches = [batch for host in hosts for batch in host.node.turns.get(host.id, ())]
    assert [None, None] == [extra.metadata.get(ATTEMPT_METADATA) for batch in batches for _, extra in batch.extras]

"""A host is reported if it stays silent after a call to it has timed out."""

import pytest

from crdtmesh.runtime.messages import ONE_WAY_TIMEOUT_MS
from tests.unit.crdtmesh.runtime.mesh import CALLER, ECHO, Node, definition


def silent(node):
    return [each.action for each in node.runtime.reports.silent_hosts()]


def busy_host(**changes):
    node = Node()
    host = node.connect(definition(ECHO, **changes))
    node.call(ECHO, "echo", timeout_ms=ONE_WAY_TIMEOUT_MS)
    host.take()
    return node, host


@pytest.mark.parametrize("is_stateful", [False, True])
@pytest.mark.parametrize("is_cancelled", [False, True])
@pytest.mark.parametrize("has_left", [False, True])
def test_host_of_a_one_way_call_is_named_from_another_timeout_until_it_responds(is_stateful, is_cancelled, has_left):
    node, host = busy_host(is_stateful=is_stateful)
    node.advance(60_000)
    assert [] == silent(node)

    call = node.call(ECHO, "add", timeout_ms=5_000)
    node.advance(4_900)
    if is_cancelled:
        node.runtime.cancel(CALLER, [call])
    node.advance(200)
    assert [] == silent(node)
    node.advance(30_000)
    assert ["echo"] == silent(node)

    if has_left:
        node.lose(host)
    else:
        host.answer([], [])
    assert [] == silent(node)


def test_host_stays_named_after_its_turn_was_abandoned():
    node = Node()
    node.connect(definition(ECHO))
    node.call(ECHO, "add", timeout_ms=1_000)
    for _ in range(3):
        node.advance(31_000)
    assert ["add"] == silent(node)


def test_caller_that_leaves_early_causes_no_report():
    node, _ = busy_host()
    node.runtime.cancel(CALLER, [node.call(ECHO, "add", timeout_ms=5_000)])
    node.advance(60_000)
    assert [] == silent(node)

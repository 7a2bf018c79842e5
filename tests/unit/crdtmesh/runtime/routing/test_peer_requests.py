"""Requests between nodes are answered by the peer that they name or fail, whatever happens to calls."""

import pytest

from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.errors import ErrorCode, Outcome
from crdtmesh.runtime.messages import CallerId, ChannelMessage
from crdtmesh.runtime.routing.peer_codec import MESSAGE_BYTES_MAX, decode
from crdtmesh.runtime.routing.peer_requests import Request, RequestKind, Response
from crdtmesh.runtime.topics.subscribers import Topic
from tests.unit.crdtmesh.runtime.mesh import ECHO, SYSTEM, TYPE_URL, Node, definition

LIMIT = 4
POLL = Request(RequestKind.LINK_POLL, b"c")


class Pair:
    """Node `a` sends requests to `b`, which hosts `ECHO`. `handled` lists the (node, kind) of each handler that ran."""

    def __init__(self):
        self.a, self.b = (
            Node(name, peer_calls_max=LIMIT, calls_max=calls) for name, calls in (("a", 99), ("b", LIMIT))
        )
        self.b.connect(definition(ECHO))
        self.a.runtime.remote_offers_changed({"b": self.b.runtime.reports.offers()})
        self.a.runtime.peer_up("b")
        self.b.runtime.peer_up("a")
        self.requests = self.a.runtime._requests
        self.responses = []
        self.handled = []
        for node in (self.a, self.b):
            for table in (node.runtime._requests.handlers, node.runtime._requests.turn_handlers):
                table.update({kind: self._recording(node.name, kind, handler) for kind, handler in table.items()})

    def _recording(self, name, kind, handler):
        def handle(*arguments):
            self.handled.append((name, kind))
            return handler(*arguments)

        return handle

    def ask(self, request, timeout_ms=1_000):
        self.requests.ask("b", request, self.responses.append, timeout_ms)
        self.a.flush()

    def deliver(self):
        for source, target in ((self.a, self.b), (self.b, self.a)):
            source.flush()
            messages, source.calls_to_peers = source.calls_to_peers, []
            for message in messages:
                target.runtime.peer_message(source.name, message.payload)
        self.a.flush()

    def failures(self):
        return [each.failure and (each.failure.code, each.failure.outcome) for each in self.responses]


@pytest.mark.parametrize("kind", RequestKind)
def test_request_to_a_stopping_peer_fails_and_runs_nowhere(kind):
    pair = Pair()
    pair.b.runtime.shutdown.drain()
    pair.ask(Request(kind))
    pair.deliver()
    assert [(ErrorCode.DRAINING, Outcome.NOT_APPLIED)] == pair.failures()
    assert [] == pair.handled


@pytest.mark.parametrize("kind", RequestKind)
def test_request_fails_and_runs_nowhere_if_its_link_breaks(kind):
    pair = Pair()
    pair.ask(Request(kind))
    pair.requests.ask("b", Request(kind), pair.responses.append)  # not sent yet
    pair.a.runtime.peer_down("b")
    pair.ask(Request(kind))
    pair.a.advance(60_000)
    unsent = (ErrorCode.PEER_LOST, Outcome.NOT_APPLIED)
    assert [(ErrorCode.PEER_LOST, Outcome.UNKNOWN), unsent, unsent] == pair.failures()
    assert 1 == len(pair.a.calls_to_peers)
    assert [] == pair.handled


@pytest.mark.parametrize("kind", RequestKind)
def test_request_is_served_although_both_nodes_are_full_of_calls(kind):
    pair = Pair()
    calls = [pair.a.call(ECHO, "echo") for _ in range(LIMIT + 1)]
    pair.deliver()
    assert ErrorCode.MAILBOX_FULL is pair.a.failure(calls[-1]).code
    assert ErrorCode.MAILBOX_FULL is pair.b.failure(pair.b.call(ECHO, "echo")).code
    pair.ask(Request(kind))
    pair.deliver()
    assert [None] == pair.failures()
    assert [("b", kind)] == pair.handled


def test_backlog_of_one_kind_does_not_block_another_kind():
    pair = Pair()
    for _ in range(LIMIT + 1):
        pair.ask(Request(RequestKind.MESSAGE))
    pair.ask(POLL)
    assert [(ErrorCode.MAILBOX_FULL, Outcome.NOT_APPLIED)] == pair.failures()
    pair.deliver()
    assert Response(b"unlinked") == pair.responses[-1]
    pair.ask(Request(RequestKind.MESSAGE))
    pair.deliver()
    assert Response() == pair.responses[-1]


def test_late_response_is_ignored_after_the_timeout():
    pair = Pair()
    pair.ask(POLL)
    pair.a.advance(999)
    assert [] == pair.responses
    pair.a.advance(1)
    pair.deliver()
    assert [(ErrorCode.TIMEOUT, Outcome.UNKNOWN)] == pair.failures()


def test_response_of_another_peer_is_ignored():
    pair = Pair()
    pair.ask(POLL)
    pair.b.runtime.peer_message("a", pair.a.calls_to_peers.pop().payload)
    pair.b.flush()
    pair.a.runtime.peer_message("c", pair.b.calls_to_peers.pop().payload)
    pair.a.flush()
    assert [] == pair.responses


def test_request_fails_if_it_is_too_large_or_the_link_is_full():
    pair = Pair()
    pair.ask(Request(RequestKind.MESSAGE, bytes(MESSAGE_BYTES_MAX)))
    pair.ask(POLL)
    pair.a.runtime.peer_refused(pair.a.calls_to_peers.pop())
    pair.a.flush()
    expected = [(ErrorCode.INVALID_REQUEST, Outcome.NOT_APPLIED), (ErrorCode.MAILBOX_FULL, Outcome.NOT_APPLIED)]
    assert expected == pair.failures()


def test_callbacks_never_run_inside_ask():
    node, results = Node(), []
    node.runtime._requests.ask("b", POLL, results.append)
    node.runtime._requests.ask_all(POLL, results.append)
    assert [] == results
    node.flush()
    assert ErrorCode.PEER_LOST is results[0].failure.code
    assert [{}] == results[1:]


def test_ask_all_reports_responses_and_failures_together():
    pair, results = Pair(), []
    pair.a.runtime.peer_up("c")
    pair.requests.ask_all(POLL, results.append)
    pair.deliver()
    assert [] == results
    pair.a.runtime.peer_down("c")
    pair.a.flush()
    [responses] = results
    assert Response(b"unlinked") == responses["b"]
    assert ErrorCode.PEER_LOST is responses["c"].failure.code


def test_stopping_node_waits_for_its_own_requests():
    pair = Pair()
    pair.ask(POLL)
    pair.a.runtime.shutdown.drain()
    pair.a.flush()
    assert not pair.a.runtime.shutdown.is_drained
    pair.deliver()
    assert pair.a.runtime.shutdown.is_drained


def test_request_is_sent_after_the_calls_of_its_iteration_with_an_id_of_its_own():
    pair = Pair()
    pair.requests.ask("b", Request(RequestKind.RECALL))
    pair.a.call(ECHO, "echo")
    sent = [call for message in pair.a.calls_to_peers for call in decode(message.payload).calls]
    assert ["echo", "\x1frecall"] == [action for _, _, action, *_ in sent]
    assert 2 == len({number for number, *_ in sent})


def test_requests_have_the_format_of_the_previous_release():
    pair = Pair()
    for kind in RequestKind:
        pair.ask(Request(kind, b"x"))
    sent = [call for message in pair.a.calls_to_peers for call in decode(message.payload).calls]
    expected = {
        *[("\x1fcalls", word + b"\x1fx") for word in b"reaches misses majority withhold remove skip".split()],
        *[(f"\x1f{word}", b"x") for word in ("calls", "recall", "handoff", "message", "conflict", "stop")],
        *[(f"\x1f{word}", b"x") for word in ("subscribed", "rights")],
    }
    assert expected <= {(action, payload) for _, _, action, _, payload, _, _ in sent}
    assert {ActorAddress("", "b")} == {actor for _, actor, *_ in sent}


def test_plain_message_arrives_once_while_a_subscribed_peer_stops():
    pair, topic, message = Pair(), Topic(SYSTEM, "sales"), ChannelMessage(TYPE_URL, b"tea", None)
    for node in (pair.a, pair.b):
        node.runtime.subscribe(CallerId(7), topic)
    pair.a.runtime.remote_offers_changed({"b": []}, {"b": [topic]})
    pair.b.runtime.shutdown.drain()
    pair.a.runtime.publish(topic, message)
    pair.deliver()
    assert [(7, message)] == pair.a.messages

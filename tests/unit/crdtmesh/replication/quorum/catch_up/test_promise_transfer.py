"""How a new voter gets the other voters' promises."""

from unittest import mock

import pytest

from crdtmesh.crdts.core.codec import Writer
from crdtmesh.crdts.core.dots import ReplicaTable
from crdtmesh.crdts.errors import CodecError
from crdtmesh.replication.agreement.ballots import COUNTER_MAX, Ballot
from crdtmesh.replication.fields import body_of
from crdtmesh.replication.messages import Kind, decode
from crdtmesh.replication.pacing import Pacer
from crdtmesh.replication.quorum.catch_up.responses import PromiseResponses
from crdtmesh.replication.quorum.catch_up.targets import CatchUpTargets
from crdtmesh.replication.quorum.messages import INHERIT, PROMISES_PER_MESSAGE_MAX, PromiseTransfer, VoterStatus
from gossip.timers import Timers

HASH = bytes(range(16))
BALLOT = Ballot(7, bytes(16)).encode()
FULL = ((HASH, BALLOT),) * PROMISES_PER_MESSAGE_MAX


def written_one_by_one(promises):
    writer = Writer(ReplicaTable())
    for number in (5, 0, len(promises)):
        writer.integer(number)
    for name, ballot in promises:
        write = writer.text if isinstance(name, str) else writer.binary
        write(name)
        writer.binary(ballot)
    return writer.finish()


@pytest.mark.parametrize("count", [0, 1, 20])
def test_bulk_codec_has_the_format_of_older_nodes(count):
    transfer = PromiseTransfer(5, 0, FULL[:count])
    body = written_one_by_one(transfer.promises)
    assert body == body_of(ReplicaTable(), INHERIT.write, transfer)
    assert transfer == decode(body, ReplicaTable(), INHERIT.read)


@pytest.mark.parametrize(
    "promise",
    [(HASH[1:], BALLOT), (HASH, BALLOT[:-1]), ("x" * 16, BALLOT), (HASH, Ballot(COUNTER_MAX + 1, HASH).encode())],
)
def test_one_invalid_promise_rejects_the_message(promise):
    with pytest.raises(CodecError):
        decode(written_one_by_one([(HASH, BALLOT), promise, (HASH, BALLOT)]), ReplicaTable(), INHERIT.read)


def test_request_is_repeated_only_when_a_large_response_stops_arriving():
    targets = CatchUpTargets()
    for part in range(10):
        targets.add_part(PromiseTransfer(5, part, FULL))
        assert not any(targets.take_repeat() for _ in range(5))
    assert any(targets.take_repeat() for _ in range(5))


def test_request_is_repeated_at_once_if_a_large_response_ends_without_a_part():
    targets = CatchUpTargets()
    targets.add_part(PromiseTransfer(5, 0, FULL))
    targets.end(2)
    assert targets.take_repeat()


@pytest.mark.stand_in
def test_large_response_is_sent_in_steps_and_not_again_while_it_is_in_flight():
    kernel = mock.Mock(now_ns=0, pacer=Pacer(256, Timers(), set()))
    kernel.systems.names = []
    responses = PromiseResponses(kernel, mock.Mock(all=lambda: [*FULL, *FULL, (HASH, BALLOT)]))

    def step():
        responses.send("new", 5, VoterStatus.COUNTED)
        kinds = [kind for (_, kind, _), _ in kernel.send_body.call_args_list]
        kernel.send_body.reset_mock()
        kernel.pacer.flush(kernel.now_ns)
        return kinds

    assert [[Kind.INHERIT], [Kind.INHERIT], [Kind.INHERIT, Kind.TOLD], []] == [step() for _ in range(4)]
    kernel.now_ns = 10_000_000_000
    assert [Kind.INHERIT] == step()

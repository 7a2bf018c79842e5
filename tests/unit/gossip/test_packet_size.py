"""The packet size limit: datagrams stay within it, and updates that exceed it still spread."""

from dataclasses import replace

import pytest

from gossip.config import LAN, PACKET_SIZE_BYTES_MIN
from gossip.messages import MemberState, MessageType
from gossip.outputs import LeaveFinished, OpenStream, SendDatagram, UserMessage
from tests.unit.gossip.harness import World, present, quick, state_of

SMALL = replace(quick(), packet_size_bytes_max=PACKET_SIZE_BYTES_MIN)


class RecordingWorld(World):
    """A world of three nodes that records their datagrams and counts their streams."""

    def __init__(self, config, *, name_size=2):
        super().__init__(config=config)
        self.sent = []
        self.streams = 0
        self.swims = [self.add(letter * name_size) for letter in "abc"]
        for swim in self.swims[1:]:
            self.join(swim, self.swims[0])
        self.run_until(lambda: all(len(present(swim)) == 3 for swim in self.swims), within=10)
        self.run(10)

    def _carry(self, source, outgoing):
        if isinstance(outgoing, SendDatagram):
            self.sent.append(outgoing.data)
        self.streams += isinstance(outgoing, OpenStream)
        super()._carry(source, outgoing)


@pytest.mark.parametrize(("sizes", "has_checksum"), [([1_394], True), ([1_395], False), ([696, 696], False)])
def test_checksum_is_added_only_if_the_packet_has_room_for_it(sizes, has_checksum):
    world = RecordingWorld(LAN)
    a, b, _ = world.swims
    for size in sizes:
        a.broadcast(bytes(size), now_ns=world.now_ns)
    world.run(2)

    largest = max(world.sent, key=len)
    assert len(largest) <= 1_400
    assert has_checksum == (largest[0] == MessageType.HAS_CRC)
    assert UserMessage(bytes(sizes[0])) in world.events[b.local.name]


def test_alive_message_larger_than_a_packet_reaches_all_members():
    world = RecordingWorld(SMALL, name_size=255)
    a, b, c = world.swims
    world.act(a, lambda now_ns: a.set_meta(bytes(512), now_ns=now_ns))
    world.run(5)
    streams = world.streams
    world.run(30)

    assert [bytes(512)] * 2 == [swim.member(a.local.name).meta for swim in (b, c)]
    assert max(map(len, world.sent)) <= PACKET_SIZE_BYTES_MIN
    assert streams == world.streams, "the exchanges end once the update has spread"


def test_leave_message_larger_than_a_packet_reaches_all_members():
    world = RecordingWorld(replace(SMALL, label="l" * 255), name_size=255)
    a, b, c = world.swims
    world.act(a, lambda now_ns: a.leave(now_ns=now_ns))
    world.run(2)

    assert [MemberState.LEFT] * 2 == [state_of(swim, a.local.name) for swim in (b, c)]
    assert LeaveFinished(is_complete=True) in world.events[a.local.name]


def test_ping_and_suspicion_that_exceed_one_packet_are_sent_in_two():
    world = RecordingWorld(SMALL, name_size=255)
    a, b, _ = world.swims
    world.kill(b)
    world.run_until(lambda: state_of(a, b.local.name) is MemberState.DEAD, within=60)

    assert max(map(len, world.sent)) <= PACKET_SIZE_BYTES_MIN

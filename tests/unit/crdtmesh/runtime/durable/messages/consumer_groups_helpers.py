"""What `test_consumer_groups` shares with other tests."""

from crdtmesh.runtime.definition import Channel
from crdtmesh.runtime.workflow import Broadcast
from tests.unit.crdtmesh.runtime.durable.messages.durable_messages_helpers import BILLS, TOPIC
from tests.unit.crdtmesh.runtime.mesh import CALLER, SYSTEM, TYPE_URL, definition


def send(node, *numbers, operation_id=""):
    for number in numbers:
        node.calls += 1
        broadcast = Broadcast(TOPIC, "", TYPE_URL, str(number).encode(), is_durable=True)
        node.runtime.at(node.now_ns, node.wall_ms).publishing.send(CALLER, node.calls, SYSTEM, broadcast, operation_id)
    node.flush()
    return node.calls


def acknowledge(host):
    turns = host.take()
    host.queue.clear()
    host.answer([(turn.number, TYPE_URL, b"", ()) for turn in turns], [])
    return turns


def consume(hosts, step, rounds=30):
    """Returns the actions and numbers that each host acknowledged."""
    got = [[] for _ in hosts]
    for _ in range(rounds):
        step()
        for index, host in enumerate(hosts):
            got[index] += [(turn.action, int(turn.payload)) for turn in acknowledge(host)]
    return got


def named(action, **changes):
    actions = frozenset({action})
    return definition(BILLS, channels=(Channel(TOPIC, action),), actions=actions, in_order=actions, **changes)

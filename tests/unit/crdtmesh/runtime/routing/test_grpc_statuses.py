"""The code of a handler's status error reaches a caller at another node."""

from crdtmesh.runtime.messages import turn_failure
from tests.unit.crdtmesh.runtime.mesh import ECHO, Node, deliver, link


def test_each_failure_of_a_batch_keeps_its_own_status():
    near, far = Node("a"), Node("b")
    host = far.connect()
    link(near, far)
    found, broken, missing = (near.call(ECHO, "echo") for _ in range(3))
    deliver(near, far)
    first, second, third = (turn.number for turn in host.take())

    failures = [turn_failure(second, "a bug"), turn_failure(third, "p1")._replace(grpc_status="not_found")]
    far.runtime.host_answered(host.id, [(first, "json", b"1", ())], failures)
    far.flush()
    deliver(near, far)

    assert "json" == near.reply(found).type_url
    assert "" == near.failure(broken).grpc_status
    assert "not_found" == near.failure(missing).grpc_status
    assert "p1" == near.failure(missing).message

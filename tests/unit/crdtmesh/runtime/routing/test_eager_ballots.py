"""Hosts that register together make several nodes take a ballot for one eager actor."""

from crdtmesh.replication.outputs import EntryKey
from crdtmesh.runtime.definition import OPAQUE_TYPE
from tests.unit.crdtmesh.runtime.mesh import ECHO, SYSTEM, Node, definition, deliver, link_voters, run


def test_first_call_succeeds_although_a_peer_has_taken_a_higher_ballot():
    owner, rival = Node("a"), Node("b")
    for node in (owner, rival):
        node.enlist("a", "b")
    link_voters(owner, rival)
    host = owner.connect(definition(ECHO, is_stateful=True, is_eager=True))
    deliver(owner, rival)
    key = EntryKey(SYSTEM, ECHO.name, OPAQUE_TYPE)
    own_ballot = owner.replica.promised(key)
    rival.replica.prepare(key, ticket="rival", timeout_ns=10**9, now_ns=rival.now_ns)
    run(500, owner, rival)
    assert 0 < own_ballot.counter < owner.replica.promised(key).counter

    call = owner.call(ECHO, "echo", b"hello")
    deliver(owner, rival)
    host.run()
    deliver(owner, rival)

    assert owner.reply(call)

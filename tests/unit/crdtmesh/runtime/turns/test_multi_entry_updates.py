"""Updates of several entries that include opaque states, each of which is written under its own ballot."""

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.replication.levels import MAJORITY
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.update import Update
from crdtmesh.runtime.address import address_of
from crdtmesh.runtime.errors import ErrorCode, Outcome
from crdtmesh.runtime.messages import STATE_CHANGED
from crdtmesh.runtime.state import opaque_state as opaque
from crdtmesh.runtime.state.linearizable_registers import current
from crdtmesh.runtime.state.opaque_state import OpaqueState
from tests.unit.crdtmesh.runtime.cluster import TILL_KEY, Cluster, answer
from tests.unit.crdtmesh.runtime.mesh import CALLER, SYSTEM, definition

LOG_KEY = TILL_KEY._replace(type_name="ORSet")


def set_both(mesh: Cluster, name: str, text: str) -> int:
    """Calls `State.Update` on the till and on a set, as one event."""
    state = opaque.to_plain(OpaqueState("t", text.encode()))
    both = [(TILL_KEY, [Operation("set", (state,))]), (LOG_KEY, [Operation("add", (text,))])]
    update = mesh.nodes[name].update_all(both)
    mesh.deliver()
    return update


def test_multi_entry_update_with_an_actor_state_is_confirmed_under_its_ballot() -> None:
    mesh = Cluster()
    mesh.add("a", "1")
    assert STATE_CHANGED == mesh.nodes["b"].reply(set_both(mesh, "b", "2")).type_url
    assert b"23" == mesh.nodes["a"].reply(mesh.add("a", "3")).payload
    mesh.advance(1_000)
    assert ["23"] * 3 == [mesh.seen(name) for name in "abc"]


def test_preempted_multi_entry_update_is_not_reported_as_applied() -> None:
    mesh = Cluster()
    mesh.add("a", "1")
    mesh.cut("ab", "ac")
    lost = set_both(mesh, "a", "x")
    assert b"12" == mesh.nodes["b"].reply(mesh.add("b", "2")).payload
    mesh.join("ab", "ac")
    mesh.advance(1_000)
    assert (ErrorCode.PEER_LOST, Outcome.UNKNOWN) == mesh.nodes["a"].failure(lost)[1:3]
    assert ["12"] * 3 == [mesh.seen(name) for name in "abc"]
    assert [("x",)] * 3 == [node.value(LOG_KEY) for node in mesh.nodes.values()]


TILLS = tuple(EntryKey(SYSTEM, f"{{tills}}/{number}", "LWWRegister") for number in (1, 2))


def written(text: str) -> Operation:
    return Operation("set", (opaque.to_plain(OpaqueState("t", text.encode())),))


def tills(mesh: Cluster) -> set[tuple[str, ...]]:
    """Returns the distinct pairs of states that the nodes have."""
    return {
        tuple("" if entry is None else opaque.from_plain(current(entry)[0]).data.decode() for entry in entries)
        for entries in ([node.replica.read(key) for key in TILLS] for node in mesh.nodes.values())
    }


def with_tills(**options) -> Cluster:
    """Two opaque states that one update may change, both written under ballots."""
    mesh = Cluster(**options)
    for key in TILLS:
        mesh.nodes["a"].update_all([(key, [Operation("swap", written("1").arguments)])])
        mesh.deliver()
    return mesh


def test_update_of_several_opaque_states_writes_each_under_its_own_ballot() -> None:
    mesh = with_tills()
    both = mesh.nodes["b"].update_all([(key, [written("2")]) for key in TILLS])
    mesh.deliver()
    mesh.advance(1_000)
    assert STATE_CHANGED == mesh.nodes["b"].reply(both).type_url
    assert {("2", "2")} == tills(mesh)


def test_update_of_several_opaque_states_is_not_reported_as_applied_if_one_was_preempted() -> None:
    mesh = with_tills()
    mesh.cut("ab")
    mesh.hold("ca")
    taken = mesh.nodes["b"].update_all([(TILLS[1], [written("b")])])
    mesh.deliver()
    assert mesh.nodes["b"].reply(taken)
    both = mesh.nodes["a"].update_all([(key, [written("a")]) for key in TILLS])
    mesh.deliver()
    mesh.release("ca")
    mesh.join("ab")
    mesh.advance(1_000)
    assert (ErrorCode.PEER_LOST, Outcome.UNKNOWN) == mesh.nodes["a"].failure(both)[1:3]
    assert {("a", "b")} == tills(mesh)


def test_removal_in_an_update_of_several_opaque_states_is_a_write_too() -> None:
    mesh = with_tills()
    mesh.cut("ab", "ac")
    mesh.nodes["a"].update_all([(TILLS[0], [written("late")])])
    mesh.nodes["a"].runtime.caller_lost(CALLER)  # otherwise it would be retried
    both = mesh.nodes["b"].update_all([(TILLS[0], [Operation("clear")]), (TILLS[1], [written("2")])])
    mesh.deliver()
    mesh.advance(100)
    assert mesh.nodes["b"].reply(both)
    mesh.join("ab", "ac")
    mesh.advance(1_000)
    assert {("", "2")} == tills(mesh)


def test_actor_without_a_ballot_continues_after_its_multi_entry_update_was_preempted() -> None:
    mesh = with_tills()
    node, actor = mesh.nodes["a"], address_of(SYSTEM, TILLS[0].key)
    host = node.connect(definition(actor, is_stateful=True, is_available=True))
    node.call(actor, "echo")
    answer(host, "x")
    mesh.deliver()
    mesh.cut("ab")
    mesh.hold("ca")
    mesh.nodes["b"].update_all([(TILLS[1], [written("b")])])
    mesh.deliver()
    node.calls += 1
    both = node.calls
    update = Update(TILLS[0], [written("a")], [(TILLS[1], [written("a")])], level=MAJORITY)
    node.runtime.update(CALLER, both, update)
    mesh.deliver()
    mesh.release("ca")
    mesh.join("ab")
    mesh.advance(1_000)
    assert ErrorCode.PEER_LOST == node.failure(both).code
    call = node.call(actor, "echo")
    answer(host, "y")
    mesh.deliver()
    assert b"ay" == node.reply(call).payload


OTHER = EntryKey(SYSTEM, "other", "LWWRegister")


def test_multi_entry_update_does_not_evict_its_own_activation() -> None:
    mesh = with_tills(activations_max=2)
    node = mesh.nodes["b"]
    for key in (TILLS[0], OTHER):
        node.update_all([(key, [Operation("swap", written("1").arguments)])])
        mesh.advance(10)
    both = node.update_all([(key, [written("2")]) for key in TILLS])
    mesh.advance(1_000)
    assert STATE_CHANGED == node.reply(both).type_url
    assert {("2", "2")} == tills(mesh)


def test_update_of_more_opaque_states_than_activations_max_is_refused() -> None:
    node = with_tills(activations_max=1).nodes["a"]
    both = node.update_all([(key, [written("2")]) for key in TILLS[::-1]])
    assert (ErrorCode.LIMIT_REACHED, Outcome.NOT_APPLIED) == node.failure(both)[1:3]

"""The rows of a projection, from its turns to the messages for the query process."""

import pytest

from crdtmesh.runtime.messages import TurnEffects
from crdtmesh.runtime.state.opaque_state import OpaqueState
from tests.unit.crdtmesh.edge.views.feed_helpers import TABLE, Copy, projection, write
from tests.unit.crdtmesh.runtime.cluster import TILL, Cluster
from tests.unit.crdtmesh.runtime.durable.projections.projections_helpers import SALES, SALES_KEY
from tests.unit.crdtmesh.runtime.mesh import TYPE_URL, definition


def test_states_are_upserted_by_key_whatever_the_clock_says():
    node, host = projection()
    copy = Copy(node, SALES)
    write(node, host, SALES, b"a1", b"b1", b"c1")
    node.wall_ms -= 3_600_000
    write(node, host, SALES, b"a2", b"c2")
    assert [b"a2", b"b1", b"c2"] == copy.states() == Copy(node, SALES).states()
    assert 1 == len(node.history(SALES_KEY).rows.pending)
    assert not node.runtime.views.is_partial(SALES)


def test_fields_of_another_release_stay_in_their_own_row():
    node, host = projection()
    copy = Copy(node, SALES)
    write(node, host, SALES, b"b1", b"a1 note")
    for state in (b"a2", b"b2", b"c1", b"c2"):
        node.call(SALES, "add")
        (turn,) = host.take()
        effects = TurnEffects(state=OpaqueState("t", state + b" note"), handler_state=state)
        host.answer([(turn.number, TYPE_URL, b"", effects)], [])
    assert [b"b2", b"a2 note", b"c2"] == copy.states()


def test_without_a_key_field_every_state_is_a_row():
    node, host = projection()
    copy = Copy(node, SALES, TABLE._replace(key_field=""))
    write(node, host, SALES, b"a1", b"a2", b"a1")
    assert [b"a1", b"a2", b"a1"] == copy.states()


def test_deleting_the_state_empties_the_table():
    node, host = projection()
    copy = Copy(node, SALES)
    write(node, host, SALES, b"a1", b"b1", b"c1")
    assert 3 == len(copy.states())
    node.update(SALES_KEY, "clear")
    assert [] == copy.states()
    write(node, host, SALES, b"b2")
    assert [b"b2"] == copy.states() == Copy(node, SALES).states()


def test_table_of_a_projection_that_ran_before_its_views_is_partial():
    node, host = projection()
    write(node, host, SALES, b"a1")
    Copy(node, SALES)
    write(node, host, SALES, b"b1")
    assert node.runtime.views.is_partial(SALES)


def test_rows_of_a_preempted_write_disappear_with_it():
    mesh = Cluster(definition(TILL, is_stateful=True, state_type="shop.Till"))
    copies = {name: Copy(node, TILL) for name, node in mesh.nodes.items()}

    def turn(name, state):
        mesh.call(name)
        (seen,) = mesh.hosts[name].take()
        mesh.hosts[name].answer([(seen.number, TYPE_URL, b"", TurnEffects(state=OpaqueState("t", state)))], [])
        mesh.advance(1)

    for state in (b"a1", b"b1"):
        turn("a", state)
    mesh.cut("ab", "ac")
    for state in (b"a2", b"x1"):
        turn("a", state)
    assert [b"a2", b"b1", b"x1"] == copies["a"].states()
    turn("b", b"y1")
    mesh.join("ab", "ac")
    for _ in range(4):
        mesh.advance(500)
    assert 3 * [[b"a1", b"b1", b"y1"]] == [copy.states() for copy in copies.values()]


@pytest.mark.parametrize(("key_field", "expected"), [("", [b"a1 note", b"a1"]), (TABLE.key_field, [b"a1 note"])])
def test_assigned_equal_state_is_a_row_only_without_a_key_field(key_field, expected):
    node, host = projection()
    copy = Copy(node, SALES, TABLE._replace(key_field=key_field))
    write(node, host, SALES, b"a1 note")
    for adds_row in (True, False):
        node.call(SALES, "add")
        (turn,) = host.take()
        host.answer([(turn.number, TYPE_URL, b"", TurnEffects(adds_row=adds_row, handler_state=b"a1"))], [])
    assert expected == copy.states()

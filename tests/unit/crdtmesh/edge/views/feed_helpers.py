"""What `test_feed` shares with other tests."""

from crdtmesh.edge.views.feed import TableFeed
from crdtmesh.runtime.messages import TurnEffects
from crdtmesh.runtime.state.history.view_rows import ViewRow, ViewTable
from crdtmesh.runtime.state.opaque_state import OpaqueState
from tests.unit.crdtmesh.runtime.durable.projections.projections_helpers import SALES, agreeing
from tests.unit.crdtmesh.runtime.mesh import TYPE_URL, definition

# The first byte of a state is its key.
TABLE = ViewTable(frozenset({"View"}), "sku", lambda _, data: data[:1])


class Copy:
    """The rows that a node's query process holds."""

    def __init__(self, node, actor, table=TABLE):
        node.runtime.views.declare({actor: table})
        self.feed = TableFeed(node.replica, actor)
        node.runtime.views.on_change = self.feed.changed
        self._rows = {}

    def states(self):
        while self.feed.has_changes:
            is_cleared, rows = self.feed.take()
            self._rows = {} if is_cleared else self._rows
            for row in rows:
                self._rows[row[0]] = ViewRow(*row) if row[1:] else None
        return [row.data for row in sorted(filter(None, self._rows.values()), key=lambda row: row.serial)]


def write(node, host, actor, *states):
    for state in states:
        node.call(actor, "add")
        (turn,) = host.take()
        host.answer([(turn.number, TYPE_URL, b"", TurnEffects(state=OpaqueState("t", state)))], [])


def projection():
    node = agreeing()
    return node, node.connect(definition(SALES, is_stateful=True))

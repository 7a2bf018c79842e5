"""What `test_instance_expiry` shares with other tests."""

from crdtmesh.common.entry_keys import DEADLINE_PREFIX
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.runtime.address import ActorAddress, state_key
from crdtmesh.runtime.definition import Kind
from crdtmesh.runtime.state import opaque_state as opaque
from crdtmesh.runtime.state.durable_calls import DurableCall
from crdtmesh.runtime.turns.writes.ballot_writes import write_state
from tests.unit.crdtmesh.runtime.cluster import answer
from tests.unit.crdtmesh.runtime.mesh import SYSTEM, Node, definition

CART = ActorAddress(SYSTEM, "cart")
ANN = ActorAddress(SYSTEM, "ann", "cart")
SET_KEY = EntryKey(SYSTEM, state_key(ANN), "ORSet")
OPAQUE_KEY = SET_KEY._replace(type_name="LWWRegister")


def template(key, ttl_s, **changes):
    state_type = "crdtmesh.v1.ORSet" if key == SET_KEY else "shop.Cart"
    options = {"kind": Kind.UNNAMED, "is_stateful": True, "state_type": state_type, "ttl_ms": ttl_s * 1_000}
    return definition(CART, **{**options, **changes})


class Shop:
    """One node with a host of the template."""

    def __init__(self, key, ttl_s):
        self.key = key
        self.node = Node()
        self.host = self.node.connect(template(key, ttl_s))

    def release(self, ttl_s, **changes):
        self.node.lose(self.host)
        self.host = self.node.connect(template(self.key, ttl_s, **changes))

    def read(self):
        call = self.node.call(ANN, "echo")
        self.host.run_all()
        self.node.reply(call)

    def change(self):
        call = self.node.call(ANN, "add", str(self.node.calls).encode())
        if self.key == SET_KEY:
            self.host.run_all()
        else:
            answer(self.host, "x")
        self.node.reply(call)

    def update(self, ttl_ms=None):
        operation = ("add", "x") if self.key == SET_KEY else ("set", ["t", b"direct", {}])
        self.node.reply(self.node.update(self.key, *operation, ttl_ms=ttl_ms))

    def run(self, seconds):
        for _ in range(seconds):
            self.node.advance(1_000)

    def lives_for(self, seconds):
        """Checks that the instance is whole until shortly before this time, and gone shortly after it."""
        self.run(seconds - 1)
        assert WHOLE == parts(self.node, self.key)
        self.run(6)
        assert set() == parts(self.node, self.key)


WHOLE = {"state", "record", "deadline"}


def parts(node, key):
    found = {
        "state": node.replica.read(key) is not None,
        "record": node.runtime.instances.is_recorded(ANN),
        "deadline": any(node.replica.keys("_mesh", DEADLINE_PREFIX)),
    }
    return {name for name in found if found[name]}


def shop_with_stranded_call(ttl_s):
    """Returns a shop whose state embeds an outbox call, as if its writer had crashed before the relay."""
    shop = Shop(OPAQUE_KEY, ttl_s)
    shop.change()
    node = shop.node
    activation = node.runtime._lifecycle.by_key[OPAQUE_KEY]
    lineage = node.history(OPAQUE_KEY)._replace(calls=(DurableCall(node.wall_ms + 60_000, "ship", b"call"),))
    write_state(node.replica, activation, opaque.OpaqueState("t", b"paid"), lineage, wall_ms=node.wall_ms)
    node.flush()
    return shop


def relayed_calls(node):
    return [key for key in node.replica.outbox_calls() if node.replica.read(key)]

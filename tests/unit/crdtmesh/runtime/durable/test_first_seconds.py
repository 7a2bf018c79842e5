"""A node that has just gained a majority does not guess which node runs a single-writer actor."""

from crdtmesh.runtime.durable.delivery.ownership import ANNOUNCEMENT_WAIT_NS
from tests.unit.crdtmesh.runtime.durable.helpers import later
from tests.unit.crdtmesh.runtime.mesh import MS_NS, STOCK, Node, definition, link_voters, run

LEDGER = definition(STOCK, is_stateful=True, state_type="shop.Ledger")


def uninformed():
    """Returns two new voters and their hosts. A call is due, and neither knows that the other hosts the actor."""
    a, b = Node("a"), Node("b")
    hosts = a.connect(LEDGER), b.connect(LEDGER)
    link_voters(a, b)
    for node in (a, b):
        node.runtime.remote_offers_changed({})
    a.call(STOCK, "echo", extra=later(a, 1))
    return a, b, hosts


def test_call_starts_at_one_node_as_soon_as_the_peers_have_announced_their_actors():
    a, b, hosts = uninformed()
    run(1_000, a, b)
    assert [[], []] == [host.take() for host in hosts]
    for node, other in ((a, b), (b, a)):
        node.runtime.remote_offers_changed({other.name: other.runtime.reports.offers()})
    run(100, a, b)
    assert [0, 1] == sorted(len(host.take()) for host in hosts)


def test_call_starts_even_if_a_peer_never_announces_its_actors():
    a, b, hosts = uninformed()
    run(ANNOUNCEMENT_WAIT_NS // MS_NS + 1_500, a, b)
    assert any(host.take() for host in hosts)

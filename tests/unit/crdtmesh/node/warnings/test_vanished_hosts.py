"""The warning about a host that vanished."""

from crdtmesh.node.warnings.vanished_hosts import VanishedHosts
from crdtmesh.runtime.address import ActorAddress

CART, TILL = ActorAddress("shop", "cart"), ActorAddress("shop", "till")


def test_warning_ends_a_day_after_the_latest_crash():
    vanished = VanishedHosts(lambda _: False)
    vanished.add([CART], now_s=0)
    vanished.add([CART], now_s=10)
    assert [1, 1, 0] == [len(vanished.warnings(now_s=now_s)) for now_s in (10, 86_409, 86_410)]


def test_warning_names_only_actors_that_have_had_no_host_since():
    hosted = {CART}
    vanished = VanishedHosts(hosted.__contains__)
    vanished.add([CART, TILL], now_s=0)
    (warning,) = vanished.warnings(now_s=0)
    assert warning.startswith("the host of shop/till vanished")

    hosted.add(TILL)
    vanished.hosts_changed()
    hosted.clear()
    assert [] == vanished.warnings(now_s=0)

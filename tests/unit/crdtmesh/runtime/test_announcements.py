from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.announcements import Announcements, announcement
from crdtmesh.runtime.messages import ActorOffer

START = bytes(16)
CART = ActorOffer(address=ActorAddress("shops", "cart"), state_type="crdtmesh.v1.ORSet", actions=("add",))
STOCK = ActorOffer(address=ActorAddress("shops", "stock"), state_type="crdtmesh.v1.PNCounter", actions=("sell",))


def _value(start: bytes, *offers: ActorOffer) -> object:
    return announcement(start, offers).arguments[0]


def test_offers_of_a_live_run_are_used() -> None:
    directory = Announcements("a")
    directory.set_entry("b", _value(START, STOCK, CART))
    directory.set_live({"b": START.hex()})

    assert {"b": [CART, STOCK]} == directory.offers()


def test_offers_of_an_earlier_start_are_ignored() -> None:
    directory = Announcements("a")
    directory.set_entry("b", _value(START, CART))
    directory.set_live({"b": bytes([1] * 16).hex()})

    assert {} == directory.offers()


def test_offers_of_a_node_whose_disk_has_failed_are_ignored() -> None:
    directory = Announcements("a")
    directory.set_entry("b", _value(START, CART))
    directory.set_live({"b": START.hex()}, read_only={"b"})
    assert {} == directory.offers()
    directory.set_live({"b": START.hex()})
    assert {"b": [CART]} == directory.offers()


def test_remote_offers_exclude_the_own_node() -> None:
    directory = Announcements("a")
    directory.set_entry("a", _value(START, CART))
    directory.set_live({"a": START.hex()})

    assert {} == directory.offers()


def test_an_unreadable_entry_offers_nothing() -> None:
    directory = Announcements("a")
    directory.set_live({"b": START.hex()})
    for value in (None, 5, {}, {"start": 1, "actors": []}, {"start": START.hex(), "actors": [["too", "short"]]}):
        directory.set_entry("b", _value(START, CART))
        directory.set_entry("b", value)
        assert {} == directory.offers()


def test_an_actor_is_listed_once_with_all_its_nodes() -> None:
    directory = Announcements("a")
    directory.set_entry("b", _value(START, CART))
    directory.set_live({"b": START.hex()})

    assert [(CART, ["a", "b"]), (STOCK, ["a"])] == directory.actors([STOCK, CART])


def test_offers_of_an_unreachable_node_are_remembered() -> None:
    directory = Announcements("a")
    directory.set_entry("b", _value(START, CART))
    directory.set_live({"a": START.hex()}, lost={"b", "c"})
    assert ["b"] == directory.lost(CART.address)
    assert [] == directory.lost(STOCK.address)
    directory.set_live({"a": START.hex()})
    assert [] == directory.lost(CART.address)


def _beside_a_fetching_node(host: str, standby: set[ActorAddress] | None = None) -> Announcements:
    """Returns what "a" knows if `host` offers the cart, and the fetching node "new" offers the cart and the stock."""
    directory = Announcements("a")
    directory.set_entry(host, announcement(START, [CART], standby=standby).arguments[0])
    directory.set_entry("new", announcement(START, [CART, STOCK], standby={STOCK.address}).arguments[0])
    directory.set_live(dict.fromkeys((host, "new"), START.hex()))
    return directory


def test_fetching_node_offers_only_the_actors_that_no_caught_up_node_hosts() -> None:
    assert {"new": [STOCK]} == _beside_a_fetching_node("a").offers()
    assert {"b": [CART], "new": [STOCK]} == _beside_a_fetching_node("b").offers()


def test_fetching_nodes_cede_nothing_to_each_other() -> None:
    assert {"b": [CART], "new": [CART, STOCK]} == _beside_a_fetching_node("b", standby=set()).offers()


def test_fetching_node_offers_an_actor_when_its_caught_up_host_is_gone() -> None:
    directory = _beside_a_fetching_node("b")
    directory.set_live({"new": START.hex()})
    assert {"new": [CART, STOCK]} == directory.offers()


def test_standby_actors_are_not_in_the_field_that_earlier_releases_read() -> None:
    entry = announcement(START, [CART, STOCK], standby={CART.address}).arguments[0]
    assert ["stock"] == [name for _, name, *_ in entry["actors"]]

"""Instances of a template with a ttl, under releases, partitions, wrong clocks and crashes.

The module is long because it has a case for each of these faults, and they share one setup.
"""

import itertools

import pytest

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.replication.agreement.lifetime import UNLIMITED
from crdtmesh.replication.messages import Kind as MessageKind
from crdtmesh.replication.state.entries.key_rules import KeyRules
from crdtmesh.runtime import announcements
from crdtmesh.runtime.definition import Follow, Kind
from crdtmesh.runtime.errors import RegistrationRefused
from crdtmesh.runtime.events import ExpiryStopped
from crdtmesh.runtime.registry.stopped_expiries import SHOWN_NS
from crdtmesh.runtime.state import opaque_state as opaque
from crdtmesh.runtime.state.history.view_rows import ViewRowLog
from crdtmesh.runtime.state.state_lineage import Lineage
from crdtmesh.runtime.turns.writes.ballot_writes import write_state
from tests.unit.crdtmesh.runtime.cluster import Cluster
from tests.unit.crdtmesh.runtime.durable.expiry.instance_expiry_helpers import (
    ANN,
    CART,
    OPAQUE_KEY,
    SET_KEY,
    WHOLE,
    Shop,
    parts,
    relayed_calls,
    shop_with_stranded_call,
    template,
)
from tests.unit.crdtmesh.runtime.durable.helpers import restart
from tests.unit.crdtmesh.runtime.mesh import Node

KEYS = pytest.mark.parametrize("key", [SET_KEY, OPAQUE_KEY], ids=["crdt", "single-writer"])


def run(cluster, seconds):
    for _ in range(2 * seconds):
        cluster.advance(500)


# --- releases


@KEYS
@pytest.mark.parametrize("before_s", [0, 60])
def test_added_or_shortened_ttl_applies_from_the_next_change(key, before_s):
    shop = Shop(key, before_s)
    shop.change()
    shop.release(5)
    shop.run(20)
    assert {"state", "record"} <= parts(shop.node, key)
    shop.change()
    shop.lives_for(5)


@KEYS
def test_added_ttl_does_not_end_an_existing_instance_without_a_state(key):
    shop = Shop(key, 0)
    shop.node.runtime.spawn([ANN])
    shop.release(5)
    shop.run(20)
    assert {"record"} == parts(shop.node, key)


@KEYS
@pytest.mark.parametrize("write", [Shop.change, Shop.update])
def test_change_after_a_release_without_the_ttl_lifts_the_old_time(key, write):
    shop = Shop(key, 5)
    shop.change()
    shop.release(0)
    write(shop)
    shop.run(20)
    assert {"state", "record"} == parts(shop.node, key)
    assert shop.node.replica.expires_ms(key) is None


def test_release_without_the_ttl_lifts_the_time_of_a_crdt_state_for_good():
    shop = Shop(SET_KEY, 10)
    shop.change()
    shop.run(3)
    shop.release(0)
    shop.run(3)
    restart(shop.node, now_ns=shop.node.now_ns)  # no host says now that the ttl is gone
    shop.run(20)
    assert {"state", "record"} == parts(shop.node, SET_KEY)


def stops_in_log(node):
    return [event.template for event in node.events if isinstance(event, ExpiryStopped)]


@KEYS
def test_host_without_the_ttl_is_logged_once_and_shown_for_a_week_after_it_has_left(key):
    shop = Shop(key, 60)
    shop.change()
    shop.release(0)
    shop.run(2)
    shop.release(60)
    assert [CART] == stops_in_log(shop.node)
    assert [CART] == shop.node.runtime.reports.stopped_expiries()
    shop.node.advance(SHOWN_NS // 1_000_000)
    assert [] == shop.node.runtime.reports.stopped_expiries()


def test_release_that_adds_the_ttl_is_shown_only_while_the_hosts_differ():
    shop = Shop(SET_KEY, 0)
    shop.change()
    assert [] == stops_in_log(shop.node)
    shop.node.runtime.remote_offers_changed({"b": Shop(SET_KEY, 60).node.runtime.reports.offers()})
    assert [CART] == shop.node.runtime.reports.stopped_expiries()
    shop.release(60)
    shop.run(2)
    assert [] == shop.node.runtime.reports.stopped_expiries()


@KEYS
def test_change_under_a_clock_that_is_ahead_keeps_an_instance_for_that_much_longer(key):
    # A trade: if a later change could lower the time, correcting a slow clock would delete instances in use.
    shop = Shop(key, 60)
    shop.node.wall_ms += 86_400_000
    shop.change()
    far_ms = shop.node.replica.expires_ms(key)
    shop.node.wall_ms -= 86_400_000
    shop.run(3)
    shop.change()
    assert far_ms == shop.node.replica.expires_ms(key)


def test_call_continues_a_hidden_state_whose_time_is_about_to_be_lifted():
    shop = Shop(SET_KEY, 5)
    shop.change()
    shop.run(6)
    shop.release(0)
    shop.change()
    assert 2 == len(shop.node.value(SET_KEY))


@KEYS
def test_change_after_a_release_with_a_longer_ttl_gets_that_ttl(key):
    shop = Shop(key, 5)
    shop.change()
    shop.release(15)
    shop.change()
    shop.lives_for(15)


@KEYS
@pytest.mark.parametrize(("other_s", "expected_ms"), [(0, None), (60, 60_000)])
def test_longest_ttl_applies_while_hosts_on_different_nodes_differ(key, other_s, expected_ms):
    shop, other = Shop(key, 5), Shop(key, other_s)
    known = announcements.Announcements("a")
    known.set_entry("b", announcements.announcement(b"\1", other.node.runtime.reports.offers()).arguments[0])
    known.set_live({"b": "01"})
    shop.node.runtime.remote_offers_changed(known.offers())
    shop.update()
    assert (expected_ms and shop.node.wall_ms + expected_ms) == shop.node.replica.expires_ms(key)


@KEYS
def test_direct_update_renews_the_stored_ttl_while_no_host_is_connected(key):
    shop = Shop(key, 10)
    shop.change()
    shop.node.lose(shop.host)
    shop.run(8)
    shop.update()
    shop.lives_for(10)


@KEYS
def test_update_of_several_entries_renews_the_lifetime(key):
    shop = Shop(key, 10)
    shop.change()
    shop.run(8)
    write = Operation("add", ("x",)) if key == SET_KEY else Operation("set", (["t", b"direct", {}],))
    other = key._replace(type_name="GCounter")
    shop.node.reply(shop.node.update_all([(key, [write]), (other, [Operation("increment", (1,))])]))
    shop.lives_for(10)


def test_companion_entry_with_the_type_of_the_state_gets_no_lifetime():
    node, companion = Shop(SET_KEY, 5).node, SET_KEY._replace(key=f"{SET_KEY.key}\0other")
    node.replica.update(companion, [Operation("add", ("x",))], ticket=None, wall_ms=node.wall_ms)
    assert node.replica.expires_ms(companion) is None


def test_lifted_lifetime_does_not_replace_the_rows_of_a_template_that_became_a_projection():
    lineage = Lineage(rows=ViewRowLog(1, "id"), lifetime=UNLIMITED)
    assert lineage.rows == opaque.lineage_of(opaque.to_plain(opaque.OpaqueState("t", b""), lineage)).rows


# --- precedence


@KEYS
@pytest.mark.parametrize("explicit_s", [5, 40])
def test_explicit_ttl_replaces_that_of_the_template(key, explicit_s):
    shop = Shop(key, 20)
    shop.change()
    shop.update(ttl_ms=explicit_s * 1_000)
    shop.lives_for(explicit_s)


@KEYS
def test_later_change_does_not_shorten_an_explicit_ttl(key):
    shop = Shop(key, 5)
    shop.update(ttl_ms=20_000)
    shop.change()
    shop.lives_for(20)


@KEYS
def test_explicit_ttl_of_zero_exempts_an_instance_from_later_changes_too(key):
    shop = Shop(key, 5)
    shop.change()
    shop.update(ttl_ms=0)
    shop.change()
    shop.run(20)
    assert {"state", "record"} == parts(shop.node, key)


@KEYS
@pytest.mark.parametrize("setting_s", [5, 40])
def test_setting_replaces_the_ttl_of_the_template(key, setting_s):
    shop = Shop(key, 20)
    shop.change()
    shop.node.replica._expiry._rules = KeyRules([("cart*", setting_s * 1_000)])
    shop.change()
    shop.lives_for(setting_s)


# --- stored data


@KEYS
@pytest.mark.parametrize(("released_s", "expected_s"), [(0, None), (5, 20), (40, 40)])
def test_undated_lifetime_gets_the_longer_of_its_ttl_and_the_present_one(key, released_s, expected_s):
    shop = Shop(key, 20)
    shop.node.replica.lifetimes.is_supported = lambda: False
    shop.change()
    shop.release(released_s)
    shop.node.replica.lifetimes.is_supported = lambda: True
    shop.run(1)
    assert (expected_s and shop.node.wall_ms + expected_s * 1_000) == shop.node.replica.expires_ms(key)


def test_rewrites_of_a_state_restart_its_undated_lifetime_only_once():
    shop = Shop(OPAQUE_KEY, 20)
    node = shop.node
    node.replica.lifetimes.is_supported = lambda: False
    shop.change()
    node.replica.lifetimes.is_supported = lambda: True
    activation, times = node.runtime._lifecycle.by_key[OPAQUE_KEY], set()
    for _ in range(3):
        state = opaque.OpaqueState("t", b"same")
        write_state(node.replica, activation, state, node.history(OPAQUE_KEY), wall_ms=node.wall_ms)
        shop.run(3)
        times.add(node.replica.expires_ms(OPAQUE_KEY))
    assert 1 == len(times)
    shop.lives_for(11)


def test_node_that_returns_from_a_rollback_lifts_the_times_that_the_old_version_did_not_renew():
    shop = Shop(SET_KEY, 5)
    shop.change()
    old = Operation("set", ({"start": "00", "actors": [], "0.5": True},))
    shop.node.replica.update(announcements.entry_key("a"), [old], ticket=None, wall_ms=shop.node.wall_ms)
    shop.node.flush()
    restart(shop.node, now_ns=shop.node.now_ns)
    shop.node.advance(60_000)
    shop.run(20)
    assert {"state", "record"} == parts(shop.node, SET_KEY)


# --- the state and the rest of the instance


@KEYS
def test_record_goes_after_a_crash_that_followed_the_removal_of_the_state(key):
    shop = Shop(key, 5)
    shop.change()
    shop.run(6)
    shop.node.replica.tick(now_ns=shop.node.now_ns, wall_ms=shop.node.wall_ms + 1_000)
    shop.node.replica.take_events()
    assert {"record", "deadline"} == parts(shop.node, key)
    restart(shop.node, now_ns=shop.node.now_ns)
    shop.run(5)
    assert set() == parts(shop.node, key)


def test_turn_that_began_before_the_expiry_continues_the_state():
    shop = Shop(SET_KEY, 5)
    shop.change()
    shop.run(4)
    shop.node.call(ANN, "add", b"late")
    shop.run(2)
    shop.host.run_all()
    assert 2 == len(shop.node.value(SET_KEY))


def test_expired_state_stays_until_its_outbox_call_is_relayed():
    shop = shop_with_stranded_call(1)
    shop.run(20)
    assert shop.node.replica.written(OPAQUE_KEY) is None
    assert 1 == len(relayed_calls(shop.node))


@pytest.mark.parametrize("ttl_s", [0, 1])
@pytest.mark.parametrize("use", [None, Shop.read, Shop.change, Shop.update])
def test_stranded_outbox_call_is_relayed_after_a_release_makes_the_template_available(ttl_s, use):
    shop = shop_with_stranded_call(ttl_s)
    shop.release(ttl_s, is_available=True)
    shop.run(2)
    if use is not None:
        use(shop)
    shop.run(30)
    assert 1 == len(relayed_calls(shop.node))
    assert (set() if ttl_s else {"state", "record"}) == parts(shop.node, OPAQUE_KEY)


@pytest.fixture
def cluster():
    made = Cluster(template(SET_KEY, 10))
    run(made, 3)
    made.nodes["a"].call(ANN, "add", b"milk")
    made.hosts["a"].run_all()
    run(made, 1)
    return made


@pytest.mark.slow
def test_record_stays_until_all_voters_have_confirmed_the_expiry(cluster):
    cluster.cut("ac", "bc")
    run(cluster, 30)
    assert {"record", "deadline"} == parts(cluster.nodes["a"], SET_KEY)
    cluster.join("ac", "bc")
    run(cluster, 35)
    assert [set()] * 3 == [parts(node, SET_KEY) for node in cluster.nodes.values()]


@pytest.mark.slow
def test_call_does_not_empty_an_instance_that_is_in_use_behind_a_partition(cluster):
    cluster.cut("ac", "bc")
    for _ in range(3):
        run(cluster, 5)
        cluster.nodes["c"].update(SET_KEY, "add", "tea")
    cluster.nodes["a"].call(ANN, "echo")
    cluster.hosts["a"].run_all()
    cluster.join("ac", "bc")
    run(cluster, 3)
    assert [2, 2, 2] == [len(node.value(SET_KEY)) for node in cluster.nodes.values()]


@pytest.mark.slow
@pytest.mark.parametrize("is_link_lost", [True, False], ids=["new link", "link that outlasts the partition"])
def test_call_does_not_empty_an_instance_while_the_backlog_of_a_voter_is_arriving(cluster, is_link_lost):
    if is_link_lost:
        cluster.cut("ac", "bc")
    cluster.hold("ca", "cb")
    for _ in range(3):
        run(cluster, 5)
        cluster.nodes["c"].update(SET_KEY, "add", "tea")
    cluster.deliver()
    cluster.late.clear()
    with pytest.MonkeyPatch.context() as patch:
        for name, kind in itertools.product("ab", (MessageKind.PUSH, MessageKind.REPAIR, MessageKind.HAS)):
            patch.setitem(cluster.nodes[name].replica._receiver._handlers, kind, lambda *_: None)
        if is_link_lost:
            cluster.join("ac", "bc")
        run(cluster, 4)
        assert cluster.nodes["a"].replica.lease.has_answered("c")
        assert cluster.nodes["a"].replica.written(SET_KEY).is_hidden
        cluster.nodes["a"].call(ANN, "echo")
        cluster.hosts["a"].run_all()
    cluster.nodes["c"].update(SET_KEY, "add", "tea")
    run(cluster, 6)
    assert [{"milk", "tea"}] * 3 == [set(node.value(SET_KEY)) for node in cluster.nodes.values()]


@pytest.mark.slow
def test_call_after_a_catch_up_with_every_voter_starts_from_an_empty_state(cluster):
    cluster.cut("ac", "bc")
    run(cluster, 5)
    cluster.join("ac", "bc")
    run(cluster, 5)
    cluster.nodes["a"].call(ANN, "add", b"tea")
    cluster.hosts["a"].run_all()
    assert {"tea"} == set(cluster.nodes["a"].value(SET_KEY))


@pytest.fixture
def split():
    """Returns a cluster in which b is partitioned, and has never received the instance."""
    made = Cluster(template(SET_KEY, 10))
    run(made, 3)
    made.cut("ab", "bc")
    made.nodes["a"].update(SET_KEY, "add", "milk")
    run(made, 1)
    return made


@pytest.mark.slow
@pytest.mark.parametrize("partition_s", [2, 20], ids=["before the time", "just before a poll"])
def test_write_without_a_ttl_survives_an_old_time_that_its_node_had_not_received(split, partition_s):
    writer = split.nodes["b"]
    writer.lose(split.hosts["b"])
    writer.connect(template(SET_KEY, 0))
    writer.update(SET_KEY, "add", "tea")
    split.advance(900)
    run(split, partition_s)
    split.join("ab", "bc")
    for _ in range(10):  # the new host's declaration may arrive after the write
        split.advance(100)
    for name in "ac":
        split.nodes[name].runtime.remote_offers_changed({"b": writer.runtime.reports.offers()})
    run(split, 35)
    assert [{"milk", "tea"}] * 3 == [set(node.value(SET_KEY)) for node in split.nodes.values()]


@pytest.mark.slow
def test_write_at_a_node_without_a_host_outlasts_a_time_that_it_had_not_received(split):
    writer = split.nodes["b"]
    writer.lose(split.hosts["b"])
    run(split, 20)
    writer.update(SET_KEY, "add", "tea")
    split.join("ab", "bc")
    run(split, 8)
    assert [{"milk", "tea"}] * 3 == [set(node.value(SET_KEY)) for node in split.nodes.values()]
    run(split, 35)
    assert [set()] * 3 == [parts(node, SET_KEY) for node in split.nodes.values()]


@pytest.mark.slow
def test_clock_that_is_ahead_does_not_hide_an_instance(cluster):
    cluster.nodes["b"].wall_ms += 3_600_000
    run(cluster, 5)
    assert WHOLE == parts(cluster.nodes["b"], SET_KEY)


@pytest.mark.sampled(1)
@pytest.mark.slow
@pytest.mark.parametrize("has_state", [True, False])
@pytest.mark.parametrize("partition", [("ac", "bc"), ("ab", "bc")], ids=["alone", "with-one-voter"])
def test_clock_that_is_behind_does_not_end_a_new_instance_early(partition, has_state):
    cluster = Cluster(template(SET_KEY, 40))
    run(cluster, 3)
    cluster.cut(*partition)
    slow = cluster.nodes["c"]
    slow.wall_ms -= 3_600_000
    run(cluster, 62)  # the readings of unreachable voters lapse
    slow.replica.lease.clock._previous = None  # as after a start
    slow.runtime.spawn([ANN])
    if has_state:
        slow.update(SET_KEY, "add", "tea")
    cluster.join(*partition)
    run(cluster, 35)
    expected = WHOLE if has_state else {"record", "deadline"}
    assert [expected] * 3 == [parts(node, SET_KEY) for node in cluster.nodes.values()]
    slow.wall_ms += 3_600_000
    run(cluster, 45)
    assert [set()] * 3 == [parts(node, SET_KEY) for node in cluster.nodes.values()]


@pytest.mark.slow
def test_write_that_is_concurrent_with_the_end_of_an_instance_restores_its_record():
    cluster = Cluster(template(SET_KEY, 30))
    run(cluster, 3)
    cluster.nodes["a"].runtime.spawn([ANN])
    run(cluster, 25)
    cluster.cut("ac", "bc")
    cluster.nodes["c"].update(SET_KEY, "add", "tea")
    run(cluster, 18)
    assert set() == parts(cluster.nodes["a"], SET_KEY)
    cluster.join("ac", "bc")
    run(cluster, 5)
    assert [WHOLE] * 3 == [parts(node, SET_KEY) for node in cluster.nodes.values()]


@pytest.mark.slow
def test_write_after_a_release_without_the_ttl_restores_the_record_of_an_instance_that_ended_meanwhile():
    cluster = Cluster(template(SET_KEY, 30))
    run(cluster, 3)
    cluster.nodes["a"].runtime.spawn([ANN])
    run(cluster, 20)
    for name, node in cluster.nodes.items():
        node.lose(cluster.hosts[name])
        node.connect(template(SET_KEY, 0))
    run(cluster, 5)
    cluster.cut("ac", "bc")
    cluster.nodes["c"].update(SET_KEY, "add", "tea")
    run(cluster, 18)
    assert set() == parts(cluster.nodes["a"], SET_KEY)
    cluster.join("ac", "bc")
    run(cluster, 15)
    assert [{"state", "record"}] * 3 == [parts(node, SET_KEY) for node in cluster.nodes.values()]


@pytest.mark.parametrize(
    ("changes", "cause"),
    [
        ({"kind": Kind.NAMED}, "needs a template"),
        ({"is_stateful": False}, "no state"),
        ({"history_ms": 1}, "history"),
        ({"follows": (Follow("add", "other"),)}, "projection"),
        ({"state_type": "crdtmesh.v1.BoundedCounter"}, "BoundedCounter"),
        ({"ttl_ms": 10**15}, "at most"),
    ],
)
def test_node_refuses_a_ttl_for_an_actor_that_cannot_expire(changes, cause):
    with pytest.raises(RegistrationRefused, match=cause):
        Node().connect(template(OPAQUE_KEY, 5, **changes))

"""Projections across renames, upgrades, resets and lost events."""

from dataclasses import replace

import pytest

from crdtmesh.common.retry_policy import RetryPolicy
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.runtime.address import state_key
from crdtmesh.runtime.definition import Follow, Handler, Kind
from crdtmesh.runtime.durable.projections.gaps import GAPS_MAX
from crdtmesh.runtime.durable.projections.projections import about
from crdtmesh.runtime.durable.projections.tracks import Track, match_tracks, tracks_key
from crdtmesh.runtime.messages import STATE_CHANGED, STATE_UNCHANGED, CallExtra, TurnEffects
from crdtmesh.runtime.state.history import recording
from crdtmesh.runtime.state.history.offsets import INSIDE_MAX
from crdtmesh.runtime.state.history.reading import events_after
from crdtmesh.runtime.state.history.recording import EVENT_BYTES_MAX
from crdtmesh.runtime.state.history.tail import Tail
from crdtmesh.runtime.state.opaque_state import OpaqueState
from tests.unit.crdtmesh.runtime.durable.control.call_commands_helpers import asked, listed
from tests.unit.crdtmesh.runtime.durable.projections.changes_helpers import deploy, projection, shop_with, stop
from tests.unit.crdtmesh.runtime.durable.projections.projections_helpers import (
    ANN,
    CART,
    SALES,
    SALES_KEY,
    carts,
)
from tests.unit.crdtmesh.runtime.mesh import SYSTEM, TYPE_URL, definition

ANN_KEY = EntryKey(SYSTEM, state_key(ANN), "LWWRegister")


def as_previous_release(shop):
    """Stops the projection and leaves only what a release without tracks has stored."""
    stop(shop)
    shop.node.runtime.projections.sources.owners_changed()
    shop.node.update(tracks_key(SALES), "clear")
    shop.run()
    assert [] == shop.node.runtime.projections.sources.tracks.read(SALES)


def gaps(shop):
    return [gap.describe(SYSTEM) for gap in shop.node.runtime.projections.gaps.by_actor.get(SALES, {}).values()]


def reasons(shop):
    return [reason for _, reason in shop.node.runtime.projections.stuck()]


@pytest.mark.parametrize("from_start", [True, False])
def test_renamed_handler_continues_where_it_was_also_after_a_rollback(from_start):
    shop = shop_with("count", from_start=from_start)
    for number, name in enumerate(["on_put", "third", "count"]):
        shop.put(f"ann{2 * number}")
        stop(shop)
        shop.put(f"ann{2 * number + 1}")
        deploy(shop, name, from_start=from_start)
    assert list("012345") == shop.of("ann")


def test_added_handler_starts_from_the_beginning():
    shop = shop_with("count")
    shop.put("ann1")
    stop(shop)
    deploy(shop, "count", "audit")
    assert ["1", "1"] == shop.of("ann")


def test_ambiguous_rename_waits_until_the_program_says_which_is_which():
    shop = shop_with("count", "audit")
    shop.put("ann1")
    stop(shop)
    deploy(shop, "first", "second")
    shop.put("ann2")
    assert ["1", "1"] == shop.of("ann")
    assert [True, True] == ["was='audit'" in reason for reason in reasons(shop)]
    stop(shop)
    deploy(shop, Handler("first", ("Put",), ("count",)), "second")
    assert (["1", "1", "2", "2"], []) == (shop.of("ann"), reasons(shop))


@pytest.mark.parametrize("from_start", [True, False])
def test_track_that_a_partitioned_owner_created_under_another_name_repeats_no_event(from_start):
    shop = shop_with("listen", from_start=from_start)
    shop.put("ann1")
    stop(shop)
    shop.node.update(tracks_key(SALES), "put", *track("hear", "Put").put().arguments)
    shop.put("ann2")

    deploy(shop, "hear", from_start=from_start)

    assert ["1", "2"] == shop.of("ann")


def test_handlers_that_were_declared_together_keep_their_own_tracks():
    shop = shop_with("audit", "count")
    stop(shop)

    deploy(shop, "audit")

    (following,) = shop.node.runtime.projections.sources.tracks.active(SALES)
    assert "audit" == following.follow.track


def track(name, *events, is_active=True):
    return Track(Follow(name, "cart", track=name), events, (), is_active)


@pytest.mark.parametrize(
    ("stored", "declared", "expected"),
    [
        ([track("a", "Put"), track("b", "Paid")], {"b": ("Put",), "a": ("Paid",)}, {"b": "a", "a": "b"}),
        ([track("a", "Put"), track("b", "Paid")], {"c": ("Put",), "d": ("Paid",)}, {"c": "a", "d": "b"}),
        ([track("a", "Put")], {"a": ("Paid", "Put")}, {"a": "a"}),
        ([track("a", "Added")], {"b": ("Added", "Put")}, {"b": "a"}),
        ([track("a", "Put")], {"b": ("Paid",)}, {}),
        ([track("a", "Put", is_active=False)], {"b": ("Put",)}, {}),
        ([track("a", "Put", is_active=False)], {"a": ("Put",)}, {"a": "a"}),
        ([track("a")], {"b": ()}, {"b": "a"}),
    ],
    ids=["swapped", "both renamed", "more events", "event renamed too", "replaced", "retired", "restored", "untyped"],
)
def test_handlers_are_matched_by_name_and_events(stored, declared, expected):
    matched, ambiguous = match_tracks(stored, [Handler(*each) for each in declared.items()])
    assert (expected, {}) == ({action: each.follow.track for action, each in matched.items()}, ambiguous)


@pytest.mark.sampled(1)
@pytest.mark.slow
@pytest.mark.parametrize("from_start", [True, False])
@pytest.mark.parametrize("handler", ["count", "on_put", Handler("on_put", ("Put",), ("count",))], ids=str)
def test_offsets_of_the_previous_release_are_adopted(handler, from_start):
    shop = shop_with("count", from_start=from_start)
    names = [f"{number:03}" for number in range(INSIDE_MAX + 40)]
    shop.put(*(f"{name}1" for name in names))
    as_previous_release(shop)
    shop.put("0002", "new1")
    deploy(shop, handler, from_start=from_start)
    shop.put("0012")
    expected = {**{name: ["1"] for name in names}, "000": ["1", "2"], "001": ["1", "2"], "new": ["1"]}
    assert expected == {name: shop.of(name) for name in expected}


@pytest.mark.parametrize("is_caught_up", [True, False])
def test_offsets_of_sources_with_one_generation_are_adopted_or_reported(is_caught_up, monkeypatch):
    monkeypatch.setattr(recording, "Tail", lambda life: Tail(life=7))  # two nodes may take equal ballot counters
    shop = shop_with("count")
    shop.put("ann1", "bob1", "ann2")
    as_previous_release(shop)
    shop.put(*([] if is_caught_up else ["bob2"]))
    deploy(shop, "on_put")
    shop.put("ann3")
    assert (["1", "2", "3"] if is_caught_up else ["1", "2"], ["1"]) == (shop.of("ann"), shop.of("bob"))
    assert (0 if is_caught_up else 2) == len(reasons(shop))
    stop(shop)
    deploy(shop, Handler("on_put", ("Put",), ("count",)))
    assert (["1", "2", "3"], ["1"] if is_caught_up else ["1", "2"]) == (shop.of("ann"), shop.of("bob"))
    assert [] == reasons(shop)


@pytest.mark.slow
def test_deleted_projection_gets_the_events_of_idle_sources_again():
    shop = shop_with("count")
    names = [f"{number:03}" for number in range(2 * INSIDE_MAX)]
    shop.put(*(f"{name}1" for name in names))
    shop.node.update(SALES_KEY, "clear")
    shop.run()
    shop.run()
    assert {name: ["1", "1"] for name in names} == {name: shop.of(name) for name in names}


def test_skipped_event_is_recorded_and_the_later_events_are_applied():
    shop = shop_with("count")
    shop.failing = b"ann2"
    shop.put("ann1", "ann2", "ann3")
    (stuck,) = listed(shop.node)
    assert STATE_CHANGED == shop.node.reply(asked(shop.node, "drop", stuck.id)).type_url
    shop.run()
    assert (["1", "3"], []) == (shop.of("ann"), reasons(shop))
    assert [f"missed event 2 of {ANN}: an operator skipped it"] == gaps(shop)
    (gap,) = listed(shop.node)
    assert ("event", "given up", gaps(shop)[0]) == (gap.kind, gap.phase, gap.reason)
    assert STATE_UNCHANGED == shop.node.reply(asked(shop.node, "drop", stuck.id)).type_url
    assert STATE_CHANGED == shop.node.reply(asked(shop.node, "drop", gap.id)).type_url
    assert [] == listed(shop.node)


def test_events_of_a_source_that_is_deleted_while_the_projection_is_away_are_a_gap():
    shop = shop_with("count")
    shop.put("ann1", "bob1")
    stop(shop)
    shop.put("ann2", "ann3")
    for name in ("ann", "bob"):
        shop.node.update(ANN_KEY._replace(key=state_key(ANN._replace(name=name))), "clear")
    assert [f"missed 2 events between 2 and 3 of {ANN}: the source was deleted"] == gaps(shop)


def test_event_that_is_in_flight_when_its_source_is_deleted_is_no_gap():
    shop = shop_with("count")
    projections = shop.hosts.pop()
    shop.put("ann1")
    shop.node.update(ANN_KEY, "clear")
    assert 1 == len(gaps(shop))
    shop.hosts.append(projections)
    shop.run()
    assert (["1"], []) == (shop.of("ann"), gaps(shop))


def test_events_that_expire_before_they_are_applied_are_a_gap():
    shop = shop_with("count", source=definition(CART, kind=Kind.UNNAMED, is_stateful=True, history_ms=1_000))
    shop.put("ann1", "bob1")
    stop(shop)
    shop.put("ann2", "ann3")
    for _ in range(4):
        shop.node.advance(1_000)
    shop.put("ann4")
    deploy(shop, "count")
    assert ["1", "4"] == shop.of("ann")
    assert [f"missed 2 events between 2 and 3 of {ANN}: the source's history expired"] == gaps(shop)


@pytest.mark.long
@pytest.mark.slow
def test_gaps_beyond_the_limit_are_added_up():
    shop = shop_with("count")
    stop(shop)
    for number in range(GAPS_MAX + 3):
        shop.put(f"{number:03}1")
        shop.node.update(ANN_KEY._replace(key=state_key(ANN._replace(name=f"{number:03}"))), "clear")
    assert GAPS_MAX + 1 == len(gaps(shop))
    assert "missed 3 more events of shop/cart: the source was deleted" in gaps(shop)


def test_lag_is_reported_while_no_host_runs_the_projection():
    shop = shop_with("count")
    shop.put("ann1")
    assert [(SALES, "cart", 0, 0, "")] == [lag[:5] for lag in shop.node.runtime.projections.lags()]
    stop(shop)
    oldest_ms = shop.node.wall_ms
    shop.put("ann2", "bob1", "bob2")
    assert [(3, oldest_ms)] == [(lag.pending, lag.oldest_ms) for lag in shop.node.runtime.projections.lags()]
    deploy(shop, "count")
    assert [0] == [lag.pending for lag in shop.node.runtime.projections.lags()]


def test_sourceable_actor_has_an_event_for_every_action_with_the_calls_metadata():
    shop = shop_with("count", source=carts(records_states=True))
    for _ in range(2):
        extra = CallExtra({"tenant": "acme", "crdtmesh.headers": "{}"}, None)
        shop.node.call(ANN, "add", b"ann1", extra=extra)
        shop.run()
    assert ["1", "1"] == shop.of("ann")
    for place, event in events_after(shop.node.replica, ANN_KEY, 0).events:
        assert ({"tenant": "acme"}, "acme") == (event.metadata, about(place, event)["tenant"])


@pytest.mark.parametrize(
    ("applied", "taken", "is_gap"),
    [
        (("Added",), ("Added",), True),
        (("Added", "Put"), ("Added",), False),
        (("Added",), ("Added", "Put"), False),
        (("Added",), (), False),
        ((), ("Added",), False),
    ],
    ids=["forgotten", "ignored on purpose", "known to the projection", "untyped handler", "older host"],
)
def test_event_is_a_gap_if_no_host_knows_its_class(applied, taken, is_gap):
    shop = shop_with(Handler("count", taken), source=carts(events=applied))
    shop.put("ann1", "ann2")
    expected = f"missed 2 events between 1 and 2 of {ANN}: no host knows the event class 'Put'"
    assert [expected] * is_gap == [gap.partition(";")[0] for gap in gaps(shop)]


def test_state_too_large_for_an_event_is_a_gap():
    shop = shop_with("count", source=carts(records_states=True))
    shop.node.call(ANN, "add")
    (turn,) = shop.hosts[0].take()
    large = TurnEffects(state=OpaqueState("t", b"x" * (EVENT_BYTES_MAX + 1)))
    shop.hosts[0].answer([(turn.number, TYPE_URL, b"", large)], [])
    shop.put("ann2")
    assert ["2"] == shop.of("ann")
    assert [True] == ["too large" in gap for gap in gaps(shop)]


def test_events_of_a_source_whose_state_expires_are_a_gap():
    shop = shop_with("count")
    stop(shop)
    shop.put("ann1")
    shop.node.update(ANN_KEY, "set", ["t", b"7", {}], ttl_ms=1_000)
    for _ in range(3):
        shop.node.advance(10_000)
    assert [f"missed 2 events between 1 and 2 of {ANN}: the source was deleted"] == gaps(shop)


def test_projection_continues_at_the_old_host_if_the_host_of_a_new_release_exits():
    shop = shop_with("count")
    shop.put("ann1")
    deploy(shop, "renamed")
    stop(shop)
    shop.put("ann2")
    assert (["1", "2"], []) == (shop.of("ann"), reasons(shop))


def test_failing_event_is_retried_by_the_policy_of_the_latest_release():
    shop = shop_with("count")
    stop(shop)
    hourly = (("count", RetryPolicy(9, 3_600_000, 3_600_000, 0.0)),)
    shop.hosts.append(shop.node.connect(replace(projection("count"), retries=hourly)))
    shop.failing = b"ann1"
    shop.put("ann1")
    shop.node.advance(10_000)
    assert [] == shop.hosts[-1].take()

import pytest

from crdtmesh.runtime.address import ActorAddress
from crdtmesh.wire.columns import (
    BATCH_ITEMS_MAX,
    BATCH_SIZE_BYTES_MAX,
    HANDLES_MAX,
    NAMES_SIZE_CHARS_MAX,
    BoundNames,
    MalformedBatch,
    NameBinder,
    Numbers,
    bound,
    column,
    cuts,
)
from crdtmesh.wire.gen.crdtmesh.v1.actors_pb2 import Binding
from crdtmesh.wire.gen.spawn.actors.actor_pb2 import ActorId

MILK = ActorAddress("shops", "milk")


def test_what_one_end_binds_the_other_end_reads() -> None:
    binder, names = NameBinder(), BoundNames(ActorAddress)
    actor, action, url = binder.actors.of(MILK), binder.actions.of("add"), binder.type_urls.of("x/y")

    names.bind(binder.take_new())

    assert (MILK, "add", "x/y") == (names.actors[actor], names.actions[action], names.type_urls[url])


def test_bound_address_keeps_its_class_in_compiled_code() -> None:
    names = BoundNames(ActorAddress)

    names.bind([Binding(handle=1, actor=ActorId(system="shops", name="milk"))])

    assert isinstance(names.actors[1], ActorAddress)


def test_a_name_is_bound_once() -> None:
    binder = NameBinder()
    first = binder.actors.of(MILK)
    assert 1 == len(binder.take_new())

    assert first == binder.actors.of(MILK)
    assert [] == binder.take_new()


def test_a_column_binds_each_new_name_once() -> None:
    binder = NameBinder()
    binder.type_urls.of("known")
    binder.take_new()

    assert [2, 0, 1, 2] == binder.type_urls.of_all(["new", "", "known", "new"])
    assert [Binding(handle=2, type_url="new")] == binder.take_new()


def test_no_type_url_needs_no_binding() -> None:
    binder = NameBinder()

    assert 0 == binder.type_urls.of("")
    assert [] == binder.take_new()
    assert [""] == bound(BoundNames(ActorAddress).type_urls, [0], "type_url")


def test_a_handle_bound_again_takes_the_new_name() -> None:
    names = BoundNames(ActorAddress)
    names.bind([Binding(handle=1, action="add"), Binding(handle=1, action="remove")])

    assert ["remove"] == bound(names.actions, [1], "action")


@pytest.mark.parametrize("handle", [0, HANDLES_MAX + 1, 2**32 - 1])
def test_a_handle_out_of_range_is_malformed(handle: int) -> None:
    with pytest.raises(MalformedBatch, match=f"1 to {HANDLES_MAX} expected, got {handle}"):
        BoundNames(ActorAddress).bind([Binding(handle=handle, action="add")])


def test_the_last_handle_is_in_range() -> None:
    names = BoundNames(ActorAddress)
    names.bind([Binding(handle=HANDLES_MAX, actor=ActorId(system="shops", name="milk"))])

    assert [MILK] == bound(names.actors, [HANDLES_MAX], "actor")


def test_a_binding_of_nothing_is_malformed() -> None:
    with pytest.raises(MalformedBatch, match="names nothing"):
        BoundNames(ActorAddress).bind([Binding(handle=1)])


def test_a_handle_that_was_not_bound_is_malformed() -> None:
    with pytest.raises(MalformedBatch, match="actor handle 7 is not bound"):
        bound(BoundNames(ActorAddress).actors, [7], "actor")


@pytest.mark.slow
def test_handles_never_pass_the_bound_however_many_names_there_are() -> None:
    binder = NameBinder()
    names = BoundNames(ActorAddress)

    for start in range(0, 3 * HANDLES_MAX, BATCH_ITEMS_MAX):
        batch = [f"action-{number}" for number in range(start, start + BATCH_ITEMS_MAX)]
        handles = [binder.actions.of(name) for name in batch]
        names.bind(binder.take_new())

        assert batch == bound(names.actions, handles, "action")
    assert HANDLES_MAX >= max(names.actions)


def test_a_column_left_out_holds_defaults() -> None:
    assert [0, 0, 0] == list(column([], 3, 0, "timeout_ms"))
    assert [1, 2] == list(column([1, 2], 2, 0, "timeout_ms"))


def test_a_column_of_another_length_is_malformed() -> None:
    with pytest.raises(MalformedBatch, match="column payload of 3 items expected, got 2"):
        column([b"", b""], 3, b"", "payload")


def test_a_small_batch_is_not_cut() -> None:
    assert [slice(0, 2)] == list(cuts([b"a", b"b"]))
    assert [slice(0, 0)] == list(cuts([]))


def test_batch_splits_cover_every_item_once_within_the_limits() -> None:
    payloads = [bytes(BATCH_SIZE_BYTES_MAX // 3)] * 10 + [b""] * (2 * BATCH_ITEMS_MAX)

    parts = [payloads[cut] for cut in cuts(payloads)]

    assert payloads == [payload for part in parts for payload in part]
    assert all(parts)
    assert BATCH_ITEMS_MAX >= max(map(len, parts))
    assert BATCH_SIZE_BYTES_MAX >= max(sum(map(len, part)) for part in parts)


def test_only_a_single_item_may_exceed_the_size_of_a_batch() -> None:
    large = bytes(BATCH_SIZE_BYTES_MAX + 1)

    assert [slice(0, 1), slice(1, 2), slice(2, 3)] == list(cuts([b"a", large, b"b"]))


def test_rebound_names_replace_old_names_in_the_size_limit() -> None:
    names = BoundNames(ActorAddress)
    long = "x" * (NAMES_SIZE_CHARS_MAX // 2)
    for _ in range(3):
        names.bind([Binding(handle=1, action=long)])
    with pytest.raises(MalformedBatch, match="characters"):
        names.bind([Binding(handle=2, action=long), Binding(handle=3, type_url="x")])


def test_numbering_restarts_below_a_lower_limit() -> None:
    numbers = Numbers(most=BATCH_ITEMS_MAX + 2)
    for names, expected in (("ab", [1, 2]), ("ac", [1, 3]), ("da", [1, 2])):
        assert expected == numbers.of_all(names)
        numbers.take_new()

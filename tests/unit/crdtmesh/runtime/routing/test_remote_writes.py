"""Stored work that writes to another mesh is applied once, by a nested call or by a durable call."""

import pytest

from crdtmesh.common.call_metadata import WAITING_METADATA
from crdtmesh.common.levels import OPERATION_METADATA
from crdtmesh.common.nested_calls import NESTED_METADATA, REPLAYED, NestedCall
from crdtmesh.common.retry_policy import RetryPolicy
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.errors import ErrorCode
from crdtmesh.runtime.messages import CallExtra, TurnEffects
from crdtmesh.runtime.turns.deduplication import site_work
from crdtmesh.runtime.workflow import Invocation, Workflow
from tests.unit.crdtmesh.runtime.durable.delivery.sites.sites import LEDGER, Office, Shop
from tests.unit.crdtmesh.runtime.mesh import SYSTEM, TYPE_URL, definition

pytestmark = pytest.mark.slow

CHECKOUT = ActorAddress(SYSTEM, "checkout")


class Checkout:
    """A shop's actor, whose first call is running."""

    def __init__(self, *, is_durable=True):
        self.office = Office()
        self.shop = Shop(self.office)
        self.node = self.shop["a"]
        self.host = self.node.connect(definition(CHECKOUT, retries=(("echo", RetryPolicy(3, 1_000, 1_000, 0.0)),)))
        self.node.call(CHECKOUT, "echo", extra=CallExtra({}, None, scheduled_ms=self.node.wall_ms if is_durable else 0))
        self.shop.step()
        (self.turn,) = self.host.take()

    def nested(self, action, name):
        """Calls the office's ledger from the running turn, and returns the reply."""
        metadata = {
            WAITING_METADATA: f"{self.node.replica.replica_id.hex()}/{self.turn.number}",
            OPERATION_METADATA: name,
            NESTED_METADATA: NestedCall(name).encoded(),
        }
        call = self.node.call(LEDGER, action, name.encode(), extra=CallExtra(metadata, CHECKOUT))
        self.shop.work(1)
        return self.node.reply(call)

    def fail_and_retry(self):
        """Fails the turn. The retry comes after the office's deduplication window, and after its restart."""
        self.host.answer([], [(self.turn.number, "the terminal is busy", ErrorCode.HANDLER_ERROR)])
        self.office.forget_operation_ids()
        self.office.crash("a")
        self.shop.work(2)
        self.shop.sell(70)  # other writes prune the expired ids
        self.shop.work(2)
        (self.turn,) = self.host.take()

    def begin_other_work(self):
        self.host.answer([(self.turn.number, TYPE_URL, b"", TurnEffects())], [])
        self.node.call(CHECKOUT, "echo", extra=CallExtra({}, None, scheduled_ms=self.node.wall_ms))
        self.shop.step()
        (self.turn,) = self.host.take()

    def records(self):
        replica = self.office["a"].replica
        return sum(len(replica.read(key).value()) for key in replica.marked(site_work.TYPE, site_work.MARK))


def test_nested_write_of_stored_work_is_applied_once_after_a_late_retry():
    checkout = Checkout()
    checkout.nested("add", "sale")
    checkout.fail_and_retry()

    assert REPLAYED + TYPE_URL == checkout.nested("add", "sale").type_url
    assert 1 == checkout.office.booked().count("sale")


def test_later_work_may_use_the_id_again():
    checkout = Checkout()
    checkout.nested("add", "sale")
    checkout.office.forget_operation_ids()
    checkout.begin_other_work()
    checkout.nested("add", "sale")

    assert ["sale", "sale"] == checkout.office.booked()


def test_records_are_bounded_and_a_displaced_one_refuses_nothing(monkeypatch):
    monkeypatch.setattr(site_work, "RECORDS_MAX", 4)
    checkout = Checkout()
    for number in range(9):
        checkout.nested("add", f"sale-{number}")
        checkout.begin_other_work()

    assert 9 == len(checkout.office.booked())
    assert 0 < checkout.records() <= 4


def test_nested_write_of_a_clients_call_leaves_no_record():
    checkout = Checkout(is_durable=False)

    assert TYPE_URL == checkout.nested("add", "first").type_url
    assert 0 == checkout.records()


def test_durable_call_in_place_of_the_nested_call_is_booked_once_after_a_late_retry():
    checkout = Checkout()
    booking = Invocation(LEDGER, "add", TYPE_URL, b"sale", True, None, {}, checkout.node.wall_ms, ())
    checkout.host.answer([], [(checkout.turn.number, "the terminal is busy", ErrorCode.HANDLER_ERROR)])
    checkout.shop.work(2)
    (retry,) = checkout.host.take()
    checkout.host.answer([(retry.number, TYPE_URL, b"", TurnEffects(workflow=Workflow([booking], None, None)))], [])
    checkout.shop.step()
    assert 1 == checkout.shop.send()
    checkout.shop.break_line()
    checkout.office.forget_operation_ids()
    checkout.shop.work(10)

    assert ["sale"] == checkout.office.booked()
    assert 0 == checkout.shop.pending()

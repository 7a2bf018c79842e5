"""Stored work that writes to another mesh: by a nested call, with a warning, or exactly once by a durable call."""

import pytest

from crdtmesh.common.call_metadata import WAITING_METADATA
from crdtmesh.common.levels import OPERATION_METADATA
from crdtmesh.common.nested_calls import NESTED_METADATA, NestedCall
from crdtmesh.common.retry_policy import RetryPolicy
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.errors import ErrorCode
from crdtmesh.runtime.events import RemoteWriteNested
from crdtmesh.runtime.messages import CallExtra, TurnEffects
from crdtmesh.runtime.workflow import Invocation, Workflow
from tests.unit.crdtmesh.runtime.durable.sites import LEDGER, Office, Shop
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

    @property
    def warnings(self):
        return [event.message for event in self.node.events if isinstance(event, RemoteWriteNested)]


def test_nested_write_of_stored_work_is_reported_once_and_a_read_is_not():
    checkout = Checkout()
    checkout.nested("get", "read")
    assert [] == checkout.warnings

    assert [TYPE_URL, TYPE_URL] == [checkout.nested("add", name).type_url for name in ("first", "second")]
    (warning,) = checkout.warnings
    assert "keep=True" in warning
    assert [] == checkout.office.runtime("a").diverged_calls()


def test_nested_write_of_a_clients_call_is_not_reported():
    checkout = Checkout(is_durable=False)

    assert TYPE_URL == checkout.nested("add", "first").type_url
    assert [] == checkout.warnings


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
    assert [] == checkout.warnings

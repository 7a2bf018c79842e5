"""The shop's actors. A sale goes from `Stock` to `Order`, which has `Cashier` charge it and `Ledger` book it."""

from dataclasses import dataclass, field
from datetime import datetime, timedelta
from typing import Literal
from zoneinfo import ZoneInfo

from crdtmesh.sdk import BoundedCounter, Context, Refused, Retry, System, action, timer

from . import payments

PRICES_CENTS = {"coffee": 420, "tea": 350, "cake": 1_200}
ZONE = "Europe/Berlin"
PAYMENT_PAUSE_S = 3_600
REPORTS_MAX = 31

system = System("shop")


@dataclass
class Sale:
    """One item that a till sells. The till chooses the id, so it needs no other node."""

    id: str
    product: str
    cents: int
    card: payments.Card
    till: str
    sold_at_ms: int


@system.actor("stock", unnamed=True, state=BoundedCounter)
class Stock:
    """The stock of one product. Each node sells only its own share of the count, so offline tills cannot oversell."""

    @action
    def deliver(self, ctx: Context[BoundedCounter], count: int) -> None:
        """Adds delivered items."""
        if count < 1:
            raise Refused("invalid_count", f"A delivery needs at least one item, not {count}.")
        ctx.state.increment(count)

    @action
    def sell(self, ctx: Context[BoundedCounter], sale: Sale) -> None:
        """Takes an item and places its order. If it cannot, the caller gets `SoldOut` or `RightsUnreachable`."""
        ctx.state.decrement(1)
        # A durable call is committed together with the decrement. At an offline till, it waits on the disk.
        ctx.effect(Order.place, sale, name=sale.id, keep=True)

    @action
    def put_back(self, ctx: Context[BoundedCounter], order_id: str) -> None:
        """Takes back the item of a declined order, and confirms that to the order."""
        ctx.state.increment(1)
        ctx.effect(Order.restocked, name=order_id, keep=True)


@dataclass
class OrderState:
    """A sale and its progress. "paid" and "cancelled" are final."""

    sale: Sale | None = None
    status: Literal["paying", "postponed", "paid", "declined", "cancelled"] = "paying"


@system.actor("order", unnamed=True, state=OrderState)
class Order:
    """The saga of one sale. It has single-writer state, so it applies each durable call exactly once."""

    @action
    def place(self, ctx: Context[OrderState], sale: Sale) -> None:
        """Starts the payment."""
        if ctx.state.sale is not None:
            # The browser has repeated its request after `Stock` had forgotten the id, which took a second item.
            _put_back(ctx, sale)
            return
        ctx.state.sale = sale
        ctx.submit(Cashier.charge, sale, answers=Order.charged)

    @action
    def charged(self, ctx: Context[OrderState], is_approved: bool | None = None) -> None:
        """Receives the outcome of the payment job."""
        sale = ctx.state.sale
        assert sale is not None
        if ctx.failure:
            # The card may have been charged, so cancelling would be wrong. Ask again until the provider decides.
            ctx.state.status = "postponed"
            ctx.submit(Cashier.charge, sale, answers=Order.charged, delay=PAYMENT_PAUSE_S)
        elif is_approved:
            ctx.state.status = "paid"
            ctx.effect(Ledger.book, sale.cents, keep=True)
        else:
            ctx.state.status = "declined"
            _put_back(ctx, sale)

    @action
    def restocked(self, ctx: Context[OrderState]) -> None:
        """Ends a declined order."""
        if ctx.state.status == "declined":
            ctx.state.status = "cancelled"


def _put_back(ctx: Context[OrderState], sale: Sale) -> None:
    """Returns an item to the stock at most once.

    This is the shop's only call without `keep=True`. After a failover, a durable call could increment the CRDT twice,
    and the shop would sell an item that does not exist. If a crash loses this call, the count is too low instead, and
    the order stays "declined" for the staff to see.
    """
    ctx.effect(Stock.put_back, sale.id, name=sale.product)


@system.actor("cashier")
class Cashier:
    """Runs payments as jobs, so that a slow provider blocks no order."""

    @action(retry=Retry(attempts=5, backoff="1s", on=(ConnectionError,)))
    async def charge(self, ctx: Context, sale: Sale) -> bool:
        """Returns whether the payment was approved. A job may run twice, so the provider gets an idempotency key."""
        return await payments.provider.charge(sale.card, sale.cents, key=sale.id)


@dataclass
class Takings:
    """The number and the sum of some payments."""

    orders: int = 0
    cents: int = 0


@dataclass
class Books:
    """The takings since the last report, and the latest reports by date."""

    today: Takings = field(default_factory=Takings)
    reports: dict[str, Takings] = field(default_factory=dict)


@system.actor("ledger", state=Books)
class Ledger:
    """Counts the money. It has single-writer state, because a CRDT counter could count a redelivered call twice."""

    @action
    def book(self, ctx: Context[Books], cents: int) -> None:
        """Adds a payment to today's takings."""
        ctx.state.today.orders += 1
        ctx.state.today.cents += cents

    @action
    def books(self, ctx: Context[Books]) -> Books:
        """Returns the takings and the reports."""
        return ctx.state

    @timer(cron="0 0 * * *", zone=ZONE)
    def close_day(self, ctx: Context[Books]) -> None:
        """Writes the nightly report, once for the whole shop."""
        # Use the due time and not the clock: if the tills are off at midnight, this runs when they start again.
        midnight = datetime.fromisoformat(ctx.metadata["crdtmesh.tick"]).astimezone(ZoneInfo(ZONE))
        day = midnight.date() - timedelta(days=1)
        books = ctx.state
        books.reports[day.isoformat()] = books.today
        books.today = Takings()
        if len(books.reports) > REPORTS_MAX:
            del books.reports[min(books.reports)]

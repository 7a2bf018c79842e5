"""Shopping carts whose state is a dataclass: one instance for each customer, active on one node at a time.

    crdtmesh up --system market --actors examples.cart:system
    crdtmesh actors spawn market/cart mary
    crdtmesh invoke market/mary put '{"item": "milk", "cents": 120}'
    crdtmesh invoke market/mary total

A call runs on the node that has the cart, whichever node receives it. If that node dies, another node takes over the
cart. No acknowledged call is lost, because it is stored on a majority of the nodes first.
"""

from dataclasses import dataclass, field

from crdtmesh.sdk import Context, Refused, System, action

system = System("market")


@dataclass
class Line:
    """One item in a cart."""

    item: str
    cents: int
    count: int = 1


@dataclass
class Cart:
    """What a customer wants to buy."""

    lines: list[Line] = field(default_factory=list)
    is_paid: bool = False


@system.actor("cart", unnamed=True, state=Cart)
class ShoppingCart:
    """The cart of one customer."""

    @action
    def put(self, ctx: Context[Cart], line: Line) -> int:
        """Adds an item, and returns the number of lines."""
        if ctx.state.is_paid:
            ctx.state = Cart()
        ctx.state.lines.append(line)
        return len(ctx.state.lines)

    @action
    def total(self, ctx: Context[Cart]) -> int:
        """Returns the total price in cents."""
        return sum(line.cents * line.count for line in ctx.state.lines)

    @action
    def pay(self, ctx: Context[Cart], cents: int) -> Cart:
        """Pays for the whole cart and returns its contents. Raises if the amount is too small."""
        total = self.total(ctx)
        if cents < total:
            raise Refused("wrong_amount", f"expected {total} cents, got {cents}")
        ctx.state.is_paid = True
        return ctx.state

    @action
    def resolve(self, ctx: Context[Cart], lost: Cart) -> None:
        """Adds the missing lines of another cart.

        Nodes call this only with `placement="available"` or `write="local"`, where two activations may both write.
        """
        ctx.state.lines += [line for line in lost.lines if line not in ctx.state.lines]

"""Two new nodes miss the existing cluster, and form a second one."""

from crdtmesh.sdk import Context, System, action

system = System("shop")


@system.actor("ledger", state=dict)
class Ledger:
    @action
    def book(self, ctx: Context, cents: int) -> int:
        if cents:
            ctx.state["cents"] = ctx.state.get("cents", 0) + cents
        return ctx.state.get("cents", 0)


async def meet(cluster, new_cents):
    """Lets both clusters work, and then reach each other. Returns a function that books at a node."""

    def book(node, cents=0):
        return cluster.client(node, timeout=30).invoke("shop", "ledger", "book", cents)

    await book("n1", 1_000)
    cluster.partition("n3", "n4")
    cluster.add("n3", "n4")
    await cluster.wait(25)
    await cluster.client("n3").counter("shop", "visits").increment(1)
    if new_cents:
        await book("n3", new_cents)
    cluster.heal()
    await cluster.wait(45)
    return book

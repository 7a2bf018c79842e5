"""A script without an event loop: it fills a cart of `examples.cart`, pays it, and schedules a later payment.

    crdtmesh up --system market --actors examples.cart:system
    python -m examples.checkout mary
    crdtmesh invoke market/mary total

Each error says in `outcome` whether anything was changed, so a script knows whether to try again.
"""

import os
import sys

from crdtmesh.sdk.errors import Refused
from crdtmesh.sdk.sync import Client
from examples.cart import Cart, Line


def main(name: str) -> None:
    """Does some shopping for one customer."""
    with Client(os.environ.get("CRDTMESH_ENDPOINT", "127.0.0.1:9980")) as client:
        client.spawn("market", name, parent="cart")
        cart = client.actor("market", name)
        cart.put(Line("milk", 120))
        cart.put(Line("tea", 350, count=2))
        try:
            cart.pay(500)
        except Refused as error:
            print(f"{error} ({error.outcome})")
        bought = client.invoke("market", name, "pay", 820, write="all", returns=Cart)
        print(", ".join(f"{line.count} x {line.item}" for line in bought.lines))
        # One-way calls: when `send` returns, the first call is queued and the second is on disk.
        client.send("market", name, "put", Line("salt", 90))
        client.send("market", name, "pay", 90, delay=3_600)
        # The actor is passivated after its queued calls have run. The next call activates it again.
        print(client.stop("market", name))


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit("usage: python -m examples.checkout NAME")
    main(sys.argv[1])

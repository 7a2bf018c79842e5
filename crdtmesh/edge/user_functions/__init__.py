"""User functions: actor hosts that the node calls over HTTP, as Spawn's SDKs expect.

An SDK registers its actors once (`hosts`). The node then sends each turn as a POST with the whole state, and reads the
new state from the response (`host`, `client`). A request that was sent is never repeated. Start with `host`.
"""

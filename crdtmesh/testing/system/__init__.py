"""A whole actor system in a test's event loop, on the production runtime.

The engine, the gRPC servicers, the host and the client are those of a real node. Only the clock (`node`), the disk and
the transport (`channel`) are replaced. `redelivery` injects duplicates, and `kit` is the interface for tests.
"""

"""Drives a node's cores under asyncio: feeds them inputs and time, and performs their outputs.

The cores (`Replica`, `Runtime` and `Watches`) are sans-I/O state machines. Each input wakes the engine, which then runs
one *pass*: it ticks the cores, sends their messages and replies, and gives the store one commit group.

Invariants:

- The cores are driven from a single event loop.
- The runtime receives the replica's pending events before its next command (`Engine.woken`).
- If a pass raises an exception, the engine stops permanently, because the cores may be inconsistent.

Read `engine` first, starting with `Engine._work`. `ports` defines the interfaces to the rest of the node.
"""

"""Pushes: the fast, best-effort path that sends each new event to the peers.

A node sends its own events directly to every linked peer, or optionally along a spanning tree (`tree`):

    origin                                peer
    applies the event, and logs it
    PUSH  events, by shard       ──►      applies the events that are new, and logs the message

Pushes are not acknowledged. They may be lost, duplicated or reordered, because joining a delta is idempotent and
commutative, and `anti_entropy` repairs losses. Read `outbox` first. `compression` and `fragments` turn messages into
link payloads, and `recent_frames` detects a duplicated replica id.
"""

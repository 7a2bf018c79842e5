"""Stored formats of an actor's opaque state, and of the data that is written atomically with it.

An opaque state is one value in a register. The value also embeds everything that must take effect atomically with the
write: operation ids, outbox calls, recent events and projection offsets. Data that would grow without limit moves to
companion entries (hidden entries that belong to the state), but only after a majority has confirmed the value.

Read `opaque_state` first, then `state_lineage`. `durable_calls` is the transactional outbox, `history` the event log,
and `linearizable_registers` uses the same format for plain values.
"""

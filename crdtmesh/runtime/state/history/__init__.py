"""Event sourcing: the totally ordered events of an actor, and the offsets and rows of projections.

Each event has a sequence number (`place` in the code) within a generation of the history (`life`). An event is written
in the same value as the state that its turn produced, so the event and the state take effect atomically. No two events
that take effect have the same generation and sequence number.

Read `tail` first: it holds the latest events. `recording` creates events, `archiving` moves them to `blocks` once a
majority has confirmed them, and `reading` reads from both. `offsets` and `view_rows` do the same for projections.
"""

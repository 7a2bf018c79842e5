"""Streams: append-only records that every node accepts offline, stored in hidden `LWWMap` entries.

`streams` is the component that `Replica` drives, and the only entry point for writes. `reading` and `following` serve
readers. `layout` and `segments` define what is stored, `index` and `time_ranges` summarise it in memory, and
`appending`, `retries`, `removal` and `sweep` turn requests into updates.
`docs/internals/design/replication.md#streams` gives the reasons.
"""

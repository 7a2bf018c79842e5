"""Watches: subscriptions to the changes of entries, as a snapshot followed by changes (list and watch).

Changes are conflated: a watch records only which keys are dirty, and compares their current values with what the reader
last saw. A slow reader may therefore skip intermediate values, but always reaches the latest value, and its backlog is
bounded by the number of keys. A batch is delivered only once the state in it is on a disk. A reader that reconnects to
the same node, without a restart in between, can resume with a token; otherwise it gets a new snapshot.

Read `watches` first, then `subscription`.
"""

"""Persistence of a replica: a write-ahead log with group commit, and incremental checkpoints.

The log stores replication messages, and the records of one flush form a commit group that shares one fsync.
`commit_barrier` holds back replies and messages until the events that they could reveal are on disk, unless
`durability` relaxes this for a key. `checkpoint` replaces old log rows with state rows, so that the state rows plus the
remaining log always reproduce the committed state. `loader` reads both at startup. `formats` tracks which versions can
read the store. Read `commit_barrier` first.
"""

"""Shards and systems: the tables of entries, and the dots that they have applied. Read `shard` first."""

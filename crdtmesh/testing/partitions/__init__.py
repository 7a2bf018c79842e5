"""Tests an actor with CRDT state under partitions: by hand with `replicas`, or by a search with `check`."""

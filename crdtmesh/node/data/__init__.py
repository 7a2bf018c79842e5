"""A node's data: its store, its data directory, backups, and the compaction of Yjs documents."""

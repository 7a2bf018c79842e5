"""One entry: its key, its size, its row on disk, its companion entries, and the events that change it.

Nothing here knows the shard that holds the entry.
"""

"""Shard transfers: many short histories on bare replicas, with interrupted transfers and lost entries."""

"""Handles: objects for one replicated entry, such as `client.counter("shops", "milk")`, with its type's operations."""

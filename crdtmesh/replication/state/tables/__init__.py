"""Reads the rows of tables for queries and listings, in steps that do not block the event loop."""

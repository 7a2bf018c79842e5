"""Decides whether a state has applied a call, and what a retry gets back. Read `deduplication` first."""

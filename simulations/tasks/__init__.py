"""Durable calls against the contract of durable work, with handlers that are not idempotent."""

"""Paged lists and counts of all kinds of durable work. Changes nothing."""

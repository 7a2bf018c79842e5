"""Projections: delivers other actors' events in order, exactly once. Read `projections` first, then `tracks`."""

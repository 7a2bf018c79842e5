"""Checks and converts JSON values by their annotations. Knows nothing of actors."""

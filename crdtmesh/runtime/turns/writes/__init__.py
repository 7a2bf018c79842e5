"""Applies the result of a turn to the state, with all that is written atomically with it. Read `results` first."""

"""Commands that run, inspect and back up nodes."""

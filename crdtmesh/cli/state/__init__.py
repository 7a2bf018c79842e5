"""Commands for replicated state, locks and SQL."""

"""Requests and answers about entries of the replicated state: values, swaps, sessions, their last changes."""

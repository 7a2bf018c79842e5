"""Flags, and votes: one flag for each replica."""

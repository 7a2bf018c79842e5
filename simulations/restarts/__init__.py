"""Histories with hundreds of restarts, which check that ended runs change no count and take no space."""

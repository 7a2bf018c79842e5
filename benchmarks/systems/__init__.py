"""Starts and kills the servers of other systems, with their data on disk."""

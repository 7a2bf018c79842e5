"""Holds each reply until the writes that it depends on are committed, and counts the outcomes.

Every call ends here, whether it has succeeded or failed.
"""

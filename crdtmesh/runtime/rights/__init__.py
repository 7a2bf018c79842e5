"""Moves the rights of bounded counters between running nodes.

`rights_fetcher` asks for them, and `rights_exchange` gives them.
"""

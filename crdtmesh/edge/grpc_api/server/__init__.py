"""Binds the ports, authorizes each call, and passes it to a servicer.

The servicers themselves are in the neighbouring packages.
"""

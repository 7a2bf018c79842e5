"""Reads and writes stored states as objects, across releases: upcasters, defaults and unknown fields.

`values` converts the fields themselves.
"""

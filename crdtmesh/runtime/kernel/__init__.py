"""The state that all components of a runtime share.

It also has the calls by which a component reaches one above it (`upward_calls`).
"""

"""The host's record of each actor, and its copy of the actor's state.

The node sends the changes that keep a copy current.
"""

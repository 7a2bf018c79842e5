"""Durable and delayed calls as a source of tasks: their stored format, their queue, and the outbox relay.

`delivery` decides when and where such a task runs.
"""

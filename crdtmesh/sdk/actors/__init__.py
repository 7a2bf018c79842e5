"""Declaring actors: systems, actions, their arguments, and the context of a turn.

Read `system` and `decorators` for declarations, then `context` for what a handler can do. Declarations are validated
when they are made, and importing them loads neither gRPC nor protobuf.
"""

"""Stored forms of an actor's state: opaque values, registers, and the calls and events written with them."""

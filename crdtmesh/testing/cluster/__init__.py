"""A cluster of production nodes in virtual time."""

"""Which actors exist: definitions, instances, and their earlier names.

Actors are virtual, as in Orleans: an actor is activated by a call and passivated when it is idle. The hosts of an actor
agree on its kind and on its state type. A host that disagrees is refused (`conflicts`). Read `instances` first.
"""

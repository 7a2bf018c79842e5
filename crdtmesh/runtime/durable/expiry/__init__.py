"""The end of an instance, by its ttl or by its own deletion, and the repair of its record.

`registry` records instances, and this package ends them.
"""

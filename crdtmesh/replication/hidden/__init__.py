"""Declares each kind of hidden entry: the entries that crdtmesh stores for itself among those of its users.

`mesh_kinds` has the kinds in the system `_mesh`, and `companion_kinds` those whose key extends another entry's key.
`kind` says what a declaration means. Changes, transfers, deletions and listings read `rules`, and have no lists of
their own. Keys and types are stored, so none can change.
"""

"""`crdtmesh import spawn`: copies the states of Spawn's actors into a running mesh.

The import reads Spawn's table twice, in one read-only transaction. The first pass (`plan`) finds the rows that cannot
be assigned to one actor, and the second (`importer`) writes the others. Neither keeps the rows in memory.
"""

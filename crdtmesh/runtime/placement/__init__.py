"""Where actors run: the offers of other nodes and meshes, and the choice among them.

Each node computes placement by rendezvous hashing (Thaler and Ravishankar), so there is no directory of activations.
Nodes that see the same hosts for an actor choose the same owner for it. Their views may differ, so placement is only a
hint: the safety of an opaque state depends on ballots (`model.claims`).
"""

"""What all servicers share: the context of a call, its errors, and the writers of streams.

Nothing here belongs to one service.
"""

"""The service `Actors`: calls, jobs, topics, histories and projections.

Clients use it; hosts connect through `hosts`.
"""

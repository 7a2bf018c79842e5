"""The side of the quorum protocol that sends requests and counts responses.

It also chooses the voters to ask, and the ballot.
"""

"""Decides which waiting call starts next, and which must be refused: limits, fairness and deadlines.

Nothing here changes a state.
"""

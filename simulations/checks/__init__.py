"""Checkers: each guarantee as a pure function of a run's history and the nodes' final states.

A checker returns one message for each violation, and its docstring states the guarantee. Expected values come from the
clients' requests and from what each call could see, not from the replication code. Read `history` first. `operations`
and `specifications` define the semantics of the data types.
"""

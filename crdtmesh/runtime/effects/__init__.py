"""The further calls that a turn requests.

As in Spawn, a turn may return a *workflow*: one-way calls, a message to a topic, and a call to another actor that
replies in its place. A workflow starts only after its turn has committed. Read `workflow_runner` first.
"""

"""The objects for calls, activations, hosts and peers, with their phases and flow control.

An activation changes its phase only as `phases.TRANSITIONS` allows. Read `objects` and `phases` first.
"""

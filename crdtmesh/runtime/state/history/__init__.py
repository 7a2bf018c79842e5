"""The history of an actor: its events, in one order, each with a place that no other event has."""

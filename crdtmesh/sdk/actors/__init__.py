"""The parts of an actor: systems, actions, their arguments, and the context of a turn."""

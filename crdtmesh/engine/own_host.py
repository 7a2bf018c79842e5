"""What a node's endpoint has seen of the host process that the node itself starts (`up --actors`)."""

from dataclasses import dataclass


@dataclass(slots=True)
class OwnHost:
    """The registrations of the node's own host. Other hosts do not count, so they cannot hide its failure.

    Attributes:
        streams: how many of its streams are registered. Two overlap while its code is reloaded.
        refusal: why its latest registration was refused; empty if it was accepted.
    """

    streams: int = 0
    refusal: str = ""

"""The hook through which a node supplies the capabilities for its hello, and decides whether a link may open yet."""

from collections.abc import Sequence
from typing import Protocol


class Greeter(Protocol):
    """Supplies the node's capabilities, and decides whether a link to a peer may open."""

    def capabilities(self) -> Sequence[str]:
        """The capabilities for our hello at this moment."""
        ...

    def meets(self, peer: str, capabilities: Sequence[str]) -> str:
        """Called with the capabilities in a peer's hello, just before the link is established.

        Returns:
            An empty string to accept the link. Otherwise the reason for refusing it for now; the peer is dialled again
            later.
        """
        ...


class PlainGreeter:
    """Has no capabilities, and links to every peer."""

    def capabilities(self) -> Sequence[str]:
        """Returns no capabilities."""
        return ()

    def meets(self, peer: str, capabilities: Sequence[str]) -> str:
        """Accepts every peer."""
        del peer, capabilities
        return ""

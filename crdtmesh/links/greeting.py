"""The hook through which a node supplies the capabilities for its hello, and decides whether a link may open yet."""

from collections.abc import Sequence
from typing import Protocol


class Greeter(Protocol):
    """Decides about both, on behalf of the node."""

    def capabilities(self) -> Sequence[str]:
        """The capabilities for our hello at this moment."""
        ...

    def meets(self, peer: str, capabilities: Sequence[str]) -> str:
        """Takes the capabilities in a peer's hello, just before the link is up.

        Returns:
            Why there can be no link yet, and the peer is dialled again; empty for a link.
        """
        ...


class PlainGreeter:
    """Has no capabilities, and links to every peer."""

    def capabilities(self) -> Sequence[str]:
        """None."""
        return ()

    def meets(self, peer: str, capabilities: Sequence[str]) -> str:
        """No objection."""
        del peer, capabilities
        return ""

"""Types of the gRPC call context, as far as servicers use it; grpcio ships none."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, Final, Protocol

# The share of the caller's timeout that the node may use. The rest is for the reply to arrive.
_NODE_PART: Final = 0.9


class Context(Protocol):
    """The part of `grpc.aio.ServicerContext` that is used here."""

    async def write(self, message: Any) -> None:
        """Sends one message of a stream."""

    async def send_initial_metadata(self, initial_metadata: Sequence[tuple[str, str]]) -> None:
        """Sends the headers, which go out before the first message."""

    async def abort(self, code: Any, details: str = "", trailing_metadata: Sequence[tuple[str, str]] = ()) -> None:
        """Ends the call with a status, by raising an exception."""

    def set_trailing_metadata(self, trailing_metadata: Sequence[tuple[str, str]]) -> None:
        """Sets the trailers, which are sent after the response."""

    def time_remaining(self) -> float | None:
        """Seconds until the caller's deadline; None when it has none."""


class CallerContext(Context, Protocol):
    """A context that also identifies the caller."""

    def peer(self) -> str:
        """The caller's address: `unix:...`, `ipv4:HOST:PORT` or `ipv6:...`."""

    def auth_context(self) -> Mapping[str, Sequence[bytes]]:
        """The properties of the caller that TLS verified."""

    def invocation_metadata(self) -> Sequence[tuple[str, str | bytes]] | None:
        """The caller's headers."""

    async def send_initial_metadata(self, initial_metadata: Sequence[tuple[str, str | bytes]]) -> None:
        """Sends the headers, which go out before the first message."""

    async def abort(
        self, code: Any, details: str = "", trailing_metadata: Sequence[tuple[str, str | bytes]] = ()
    ) -> None:
        """Ends the call with a status, by raising an exception."""

    def set_trailing_metadata(self, trailing_metadata: Sequence[tuple[str, str | bytes]]) -> None:
        """Sets the trailers, which are sent after the response."""


def timeout_ms_of(context: Context) -> int:
    """Returns the node's share of the time until the caller's deadline, or 0 if there is no deadline."""
    left_s = context.time_remaining()
    return 0 if left_s is None else max(1, node_part_ms(left_s * 1000))


def node_part_ms(timeout_ms: float) -> int:
    """Returns the share of a caller's timeout that the node may use, leaving time for the reply to arrive."""
    return int(timeout_ms * _NODE_PART)

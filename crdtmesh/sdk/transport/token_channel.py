"""Sends a token over a plain gRPC channel. gRPC attaches its own call credentials only to channels with TLS."""

from collections.abc import Callable, Iterable
from typing import Any, Final

_METHOD_FACTORIES: Final = frozenset({"unary_unary", "unary_stream", "stream_unary", "stream_stream"})


class TokenChannel:
    """A channel that adds a bearer token to each call. Unlike gRPC's interceptors, it costs no task for each call."""

    def __init__(self, channel: Any, token: str) -> None:
        self._channel = channel
        self._header = ("authorization", f"Bearer {token}")

    def __getattr__(self, name: str) -> Any:
        found = getattr(self._channel, name)
        if name not in _METHOD_FACTORIES:
            return found
        return lambda *arguments, **options: self._with_token(found(*arguments, **options))

    def _with_token(self, method: Callable[..., Any]) -> Callable[..., Any]:
        def call(*arguments: Any, metadata: Iterable[tuple[str, Any]] | None = None, **options: Any) -> Any:
            return method(*arguments, metadata=(*(metadata or ()), self._header), **options)

        return call

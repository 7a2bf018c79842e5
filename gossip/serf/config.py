"""Options of the Serf layer."""

from dataclasses import dataclass

from gossip.errors import ConfigError


@dataclass(frozen=True, slots=True, kw_only=True)
class SerfConfig:
    """Options of the layer; the defaults are those of Serf's agents.

    Raises:
        ConfigError: an option is out of range.
    """

    event_size_bytes_max: int = 512
    """Maximum size of an encoded user event, including its name and payload."""
    query_size_bytes_max: int = 1_024
    """Maximum size of an encoded query."""
    response_size_bytes_max: int = 1_024
    """Maximum size of an encoded query response."""
    query_timeout_multiplier: int = 16
    """Default query timeout, in gossip intervals per decimal digit of the number of members."""
    leave_timeout_s: float = 5.0
    """How long to wait for the leave intent to be gossiped before sending the SWIM leave message."""

    def __post_init__(self) -> None:
        for name in ("event_size_bytes_max", "query_size_bytes_max", "response_size_bytes_max"):
            # 1,090 bytes fit in memberlist's default packet size with encryption and the longest label.
            if not 64 <= getattr(self, name) <= 1_090:
                raise ConfigError(f"expected {name} between 64 and 1090, got {getattr(self, name)}")
        if self.query_timeout_multiplier < 1 or self.leave_timeout_s <= 0:
            raise ConfigError("expected query_timeout_multiplier of at least 1 and leave_timeout_s above 0")

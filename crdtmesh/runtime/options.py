"""Runtime settings: the limits on the load that callers, hosts and peers can put on a node."""

from dataclasses import dataclass, fields
from typing import Final

# The most actor definitions that a node stores. Each takes about 1 kB, so 100 MB in all. A definition is kept after its
# host has left, so that a call can fail with `no_host` instead of `unknown_actor`. At the limit, the definitions
# without a host are dropped.
DEFINITIONS_MAX: Final = 100_000


@dataclass(frozen=True, slots=True, kw_only=True)
class RuntimeOptions:
    """Limits and timeouts of a runtime.

    Attributes:
        mailbox_max: calls that may wait for one actor; further calls are refused. A small value refuses bursts. With a
            large value, the callers of a slow actor time out instead of being refused at once.
        one_way_max: the mailbox limit for one-way calls (side effects and messages). It is higher because no caller can
            retry, so a refused call is lost. One-way calls that are not durable are dispatched one at a time, about
            1,000 per second. Each takes 600 bytes plus its payload.
        window_max: turns of one actor that may be in flight at its host. A small value costs a round trip to the host
            every few turns. With a large value, more turns fail with `host_lost` when a host dies, and the host sees
            remote changes later.
        host_turns_max: turns that may be in flight at one host. Further calls wait in their mailboxes.
        calls_max: calls in flight, from all callers. Each takes about 600 bytes, so 40 MB in all, plus payloads.
        peer_calls_max: calls in flight to one peer.
        timeout_default_ms: the timeout of a call that specifies none. Spawn's default is also a minute.
        timeout_max_ms: the longest timeout; longer timeouts are reduced to this value.
        timeout_one_way_ms: the timeout of a one-way call, measured from the start of its turn.
        overdue_max_ms: how long a turn may keep running after its deadline. It is then abandoned, and its actor is
            restarted. A small value discards work whose caller has stopped waiting. With a large value, a handler that
            cannot be stopped blocks its actor for longer.
        definitions_max: actor definitions that this node's hosts may register.
        activations_max: actors in memory at once. At the limit, the idle actor that is closest to its idle timeout is
            evicted. If no idle actor is found, a call to an inactive actor is refused. An idle actor takes about 1 kB
            in the node, so 250 MB in all, plus memory in its host.
        awaits_host: the node is starting a host of its own, so calls to unknown actors wait until it connects.
        type_rules: (actor name pattern, data type) pairs that set the state type of actors; see `registry.type_rules`.
        remote_systems: the systems whose calls this node forwards to other meshes.
        remote_backlog_max: the stored calls for one remote system above which new ones are refused; 0 for no limit.
    """

    mailbox_max: int = 1_024
    one_way_max: int = 16_384
    window_max: int = 64
    host_turns_max: int = 4_096
    calls_max: int = 65_536
    peer_calls_max: int = 8_192
    timeout_default_ms: int = 60_000
    timeout_max_ms: int = 3_600_000
    timeout_one_way_ms: int = 600_000
    overdue_max_ms: int = 30_000
    definitions_max: int = DEFINITIONS_MAX
    activations_max: int = 250_000
    awaits_host: bool = False
    type_rules: tuple[tuple[str, str], ...] = ()
    remote_systems: tuple[str, ...] = ()
    remote_backlog_max: int = 0

    def __post_init__(self) -> None:
        """Raises ValueError if a limit is below 1, or if the default timeout exceeds the maximum."""
        unchecked = {"awaits_host", "type_rules", "remote_systems", "remote_backlog_max"}
        for item in fields(self):
            if item.name not in unchecked and getattr(self, item.name) < 1:
                raise ValueError(f"{item.name}={getattr(self, item.name)}: at least 1 expected")
        if self.timeout_default_ms > self.timeout_max_ms:
            raise ValueError(
                f"timeout_default_ms={self.timeout_default_ms} above timeout_max_ms={self.timeout_max_ms}; lower it"
            )

"""The settings of a runtime: every bound on the load that callers, hosts and peers may make it hold."""

from dataclasses import dataclass, fields
from typing import Final

# Definitions without a host are kept so that a call can be told `no_host` apart from `unknown_actor`. At about 1 kB
# each (two names, a set of action names) this is 100 MB at worst; above it those without a host are forgotten first.
DEFINITIONS_MAX: Final = 100_000


@dataclass(frozen=True, slots=True, kw_only=True)
class RuntimeOptions:
    """Bounds and times of a runtime. Unit in each name.

    Attributes:
        mailbox_max: calls that may wait for one actor; the next is refused. Small: bursts are refused. Large: a slow
            actor lets callers time out instead of telling them.
        unheard_max: the same for effects and messages. Nobody can be told to call later, so a refused one is lost.
            Unless they are kept they are handed out one at a time, about a thousand in a second; each costs 600 bytes
            and its payload.
        window_max: turns of one actor handed to its host before the first is answered. Small: a round trip to the host
            for each few turns. Large: more turns end with `host_lost` when a host dies, and a remote change waits for
            more turns before the host sees it.
        host_turns_max: turns handed to one host and not answered; beyond, calls wait in their mailboxes.
        calls_max: calls of all callers without a reply. One costs about 600 bytes and its payload: 40 MB and payloads.
        peer_calls_max: calls sent to one peer without a reply.
        timeout_default_ms: deadline of a call that names none; Spawn's is a minute.
        timeout_max_ms: longest deadline; a longer one is cut to it.
        timeout_unheard_ms: how long a turn may take whose caller does not wait, from its beginning on.
        overdue_max_ms: how long after its deadline a turn may go on at its host. Then it is given up, and its actor
            begins anew. Small: work that its caller no longer waits for is thrown away. Large: a handler that can't be
            stopped holds its actor for longer.
        definitions_max: actors that this node may know from its own hosts.
        activations_max: actors in memory at once. Beyond, the ones that were idle for longest are put out before their
            time; when none is idle a call to a further one is refused. An idle one costs about a kilobyte here
            and its share of its host's memory, so a quarter of a million is a quarter of a gigabyte.
        awaits_host: a host of this node's own is being started, so calls of actors that nobody knows wait for it.
        type_rules: (pattern of actors, name of a data type): the type of their state, see `type_rules`.
    """

    mailbox_max: int = 1_024
    unheard_max: int = 16_384
    window_max: int = 64
    host_turns_max: int = 4_096
    calls_max: int = 65_536
    peer_calls_max: int = 8_192
    timeout_default_ms: int = 60_000
    timeout_max_ms: int = 3_600_000
    timeout_unheard_ms: int = 600_000
    overdue_max_ms: int = 30_000
    definitions_max: int = DEFINITIONS_MAX
    activations_max: int = 250_000
    awaits_host: bool = False
    type_rules: tuple[tuple[str, str], ...] = ()

    def __post_init__(self) -> None:
        """Refuses values that contradict each other."""
        for item in fields(self):
            if item.name not in {"awaits_host", "type_rules"} and getattr(self, item.name) < 1:
                raise ValueError(f"{item.name}={getattr(self, item.name)}: at least 1 expected")
        if self.timeout_default_ms > self.timeout_max_ms:
            raise ValueError(
                f"timeout_default_ms={self.timeout_default_ms} above timeout_max_ms={self.timeout_max_ms}; lower it"
            )

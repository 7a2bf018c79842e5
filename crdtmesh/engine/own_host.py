"""What a node's endpoint has seen of the hosts that the node itself starts (`--actors` and `--host-command`)."""

import os
from dataclasses import dataclass, field


@dataclass(slots=True)
class OwnHost:
    """The registrations of one of the node's own hosts. Other hosts do not count, so they cannot hide its failure.

    Attributes:
        streams: how many of its streams are registered. Two overlap while its code is reloaded.
        refusal: why its latest registration was refused; empty if it was accepted.
        has_registered: whether a registration was accepted since the node started.
    """

    streams: int = 0
    refusal: str = ""
    has_registered: bool = False

    def accepted(self) -> None:
        """Records a registration."""
        self.streams += 1
        self.refusal = ""
        self.has_registered = True


@dataclass(slots=True)
class OwnHosts:
    """All hosts that the node starts.

    Attributes:
        python: the host of `--actors`, if there is one.
        commands: the hosts of `--host-command`, by `HostBatch.command_id`.
    """

    python: OwnHost | None = None
    commands: dict[str, OwnHost] = field(default_factory=dict)

    def find(self, node_pid: int, command_id: str) -> OwnHost | None:
        """Returns the host that registers with these fields, or None if this node has not started it."""
        if command_id in self.commands:
            return self.commands[command_id]
        return self.python if node_pid == os.getpid() else None

    @property
    def are_incomplete(self) -> bool:
        """Whether there are commands, and one of the hosts has never registered."""
        hosts = [self.python, *self.commands.values()]
        return bool(self.commands) and any(host and not host.has_registered for host in hosts)

"""Errors in configuring and starting a node. Every package defines its other errors itself.

    MeshError
    ├── ConfigError            a setting is unknown, malformed or contradicts another; nothing was started
    └── StartError             the node can't start, for example because a port is in use or the data directory is bad

Errors of calls have an `outcome`, which is "not_applied" or "unknown". They are defined next to the code that raises
them, in the `errors` modules of `runtime`, `replication`, `persistence`, `links`, `crdts` and `sdk`.
"""


class MeshError(Exception):
    """Base of the errors that a node reports to its operator."""


class ConfigError(MeshError):
    """A setting can't be used; nothing was started."""


class StartError(MeshError):
    """The node can't start; nothing was changed."""

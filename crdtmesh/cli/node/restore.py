"""`crdtmesh restore`; see `backup`."""

from crdtmesh.cli.node.backup import restore_command as command

__all__ = ["command"]

"""Remembers which node invited this machine. `crdtmesh join` stores the name next to the certificate.

The invitation applies until this node is in a mesh with other nodes, or an operator declares the inviter gone.
"""

import contextlib
import logging
from pathlib import Path
from typing import Final

from crdtmesh.observability import logs

_LOG: Final = logging.getLogger(__name__)

_NAME_BYTES_MAX: Final = 128


class Invitation:
    """The invitation of one node.

    Args:
        path: the file with the inviter's name, if any.

    Attributes:
        by: the inviter's name; empty if there is no invitation.
    """

    def __init__(self, path: Path | None = None) -> None:
        self._path = path
        self.by = ""
        if path is not None:
            with contextlib.suppress(OSError), path.open(encoding="utf-8", errors="replace") as file:
                self.by = file.read(_NAME_BYTES_MAX).strip()

    def forget(self) -> None:
        """Ends the invitation and deletes its file."""
        if not self.by:
            return
        self.by = ""
        try:
            if self._path is not None:
                self._path.unlink(missing_ok=True)
        except OSError as error:
            logs.event(_LOG, logging.WARNING, "invitation.not_removed", path=str(self._path), reason=error.strerror)

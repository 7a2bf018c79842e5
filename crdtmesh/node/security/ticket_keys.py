"""Keys that sign access tickets: the gossip keys, which all nodes share, or else a key file on this machine."""

import logging
import secrets
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Final

import gossip
from crdtmesh.identity.errors import IdentityError
from crdtmesh.identity.files import write_secret
from crdtmesh.identity.keys import KEY_SIZE_BYTES, encode_keys, read_keys
from crdtmesh.observability import logs

_LOG: Final = logging.getLogger(__name__)


class TicketKeys:
    """Looks up the ticket keys on each use.

    Args:
        path: the key file that is created if gossip has no keys. Nodes of one user on one machine share it.
        keyring: returns the current gossip keyring, or None.
    """

    def __init__(self, path: Path, keyring: Callable[[], gossip.Keyring | None]) -> None:
        self._path = path
        self._keyring = keyring
        self._own: Sequence[bytes] = ()

    def __call__(self) -> Sequence[bytes]:
        """Returns the keys, with the signing key first. If the key file is unusable, logs that and returns no keys."""
        keyring = self._keyring()
        if keyring is not None:
            return keyring.keys
        if not self._own:
            try:
                self._own = _read_or_make(self._path)
            except IdentityError as error:
                logs.event(_LOG, logging.WARNING, "tickets.no_key", reason=str(error))
        return self._own


def _read_or_make(path: Path) -> Sequence[bytes]:
    if not path.exists():
        try:
            write_secret(path, encode_keys([secrets.token_bytes(KEY_SIZE_BYTES)]))
        except IdentityError:
            if not path.exists():  # another node may have created it first
                raise
    return read_keys(path)

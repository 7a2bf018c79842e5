"""The files in `remote_dir` with which this node authenticates to one remote system."""

import contextlib
import os
from pathlib import Path

from crdtmesh.identity.errors import IdentityError
from crdtmesh.sdk.errors import NotTrusted
from crdtmesh.sdk.transport.connection import Credentials, read_token
lazy from crdtmesh.identity.certificates import load_all, validity


class CredentialFiles:
    """`SYSTEM.pem` has the other mesh's CA. `SYSTEM.token` or `SYSTEM.client.pem` identifies this mesh to it."""

    def __init__(self, folder: Path, system: str) -> None:
        self._authority = folder / f"{system}.pem"
        self._token = folder / f"{system}.token"
        self._certificate = folder / f"{system}.client.pem"

    def read(self) -> Credentials:
        """Returns the current credentials.

        Raises:
            NotTrusted: the token is needed, and is empty or cannot be read.
        """
        certificate = self._certificate if os.access(self._certificate, os.F_OK) else None
        uses_token = certificate is None or os.access(self._token, os.F_OK)
        token = read_token(self._token) if uses_token else ""
        if not token and certificate is None:
            raise NotTrusted(f"{self._token} is empty; save a token of the other mesh in it", outcome="not_applied")
        return Credentials(authority=self._authority, token=token, certificate=certificate)

    def rejection(self, credentials: Credentials) -> str:
        """Returns the cause and the remedy if the other mesh rejects these credentials."""
        kind, path = ("token", self._token) if credentials.token else ("certificate", self._certificate)
        return f"the {kind} in {path} has expired, was revoked, or is unknown there; replace it"

    def expiries_s(self) -> dict[Path, float]:
        """Returns when the client certificate and the other mesh's CA expire. The connection reports unusable files."""
        found = {}
        for path, decisive in ((self._certificate, min), (self._authority, max)):
            with contextlib.suppress(OSError, IdentityError):
                found[path] = decisive(validity(each).end_s for each in load_all(path.read_bytes()))
        return found

    def contents(self) -> dict[Path, bytes]:
        """Returns the readable files. Unlike their times, this stays equal when Kubernetes rewrites a volume."""
        found = {}
        for path in (self._authority, self._token, self._certificate):
            with contextlib.suppress(OSError):
                found[path] = path.read_bytes()
        return found

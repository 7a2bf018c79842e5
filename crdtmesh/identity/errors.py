"""Errors of the identity package. Their messages are shown to operators.

MeshError
└── IdentityError          a certificate, key or token can't be made or used
    ├── RenewalRefused     a signing request or a renewed certificate breaks a rule of renewal
    └── TicketExpired      a ticket of this cluster has expired
"""

from crdtmesh.errors import MeshError


class IdentityError(MeshError):
    """A certificate, a key or a token can't be made or used."""


class TicketExpired(IdentityError):
    """A ticket has expired; its signature is valid."""


class RenewalRefused(IdentityError):
    """A certificate was not renewed. `reason` is the name under which the refusal is counted."""

    def __init__(self, reason: str, message: str) -> None:
        super().__init__(message)
        self.reason = reason

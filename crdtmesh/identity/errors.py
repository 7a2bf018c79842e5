"""Errors of the identity package. Their messages are shown to operators.

MeshError
└── IdentityError          a certificate, key or token can't be made or used
    └── TicketExpired      a ticket of this cluster has expired
"""

from crdtmesh.errors import MeshError


class IdentityError(MeshError):
    """A certificate, a key or a token can't be made or used."""


class TicketExpired(IdentityError):
    """A ticket has expired; its signature is valid."""

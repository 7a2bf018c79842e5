"""Identities in a cluster: its certificate authority, names in certificates, key files, tokens and invitations.

One authority signs the certificates of nodes and clients. Each certificate binds a name to a cluster and a role, as a
SPIFFE ID. A new machine gets its certificate by redeeming an invitation, and its private key never leaves it. Read
`names` first, then `authority` and `joining`, which shows the enrolment protocol.
"""

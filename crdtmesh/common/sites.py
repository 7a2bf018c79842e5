"""How a mesh identifies a *site*: another mesh that calls it.

A site is `CALLER-MESH`: a hash of the name in its credentials, and a hash of the id that it gives itself. The name is
verified, so no site can pose as one with other credentials. The id tells apart the sites that share credentials.
"""

import re
from collections.abc import Mapping
from hashlib import blake2b
from typing import Final

from crdtmesh.common.call_metadata import SITE_METADATA

_SITE: Final = re.compile("[0-9a-f]{16}-[0-9a-f]{16}")

# A scoped id starts with this much of the original, because the ids of nested calls are counted by their prefix.
_PREFIX_CHARS: Final = 64


def short_hash(*texts: str) -> str:
    """Returns a hash of these texts as 16 hexadecimal digits."""
    return blake2b("\0".join(texts).encode("utf-8", "surrogatepass"), digest_size=8).hexdigest()


def site_of(name: str, mesh_id: str) -> str:
    """Returns the site of a client. `name` has no role, so that a site can change its role."""
    return f"{short_hash(name)}-{short_hash(mesh_id)}"


def caller_of(site: str) -> str:
    """Returns the `short_hash` of a site's name."""
    return site.partition("-")[0]


def site_in(metadata: Mapping[str, str]) -> str:
    """Returns the site that an endpoint has recorded in a call's metadata; empty if there is none."""
    site = metadata.get(SITE_METADATA, "")
    return site if site and _SITE.fullmatch(site) else ""


def scoped_id(operation_id: str, metadata: Mapping[str, str]) -> str:
    """Returns the id under which a call is deduplicated. Equal ids of two sites give different results."""
    site = site_in(metadata)
    if not (site and operation_id):
        return operation_id
    return f"{operation_id[:_PREFIX_CHARS]}@{short_hash(site, operation_id)}"

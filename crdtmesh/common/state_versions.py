"""The version of an opaque state: the number of migrations that have been applied to it.

It is the host name of the state's type URL, as in `v2.state.crdtmesh/spawn.JSONType`. Readers identify a type by the
part after the slash, so they are not affected, and the version accompanies every copy of the state, such as a revision,
a base snapshot or a backup.
"""

import re
from typing import Final

_VERSIONED: Final = re.compile(r"v([0-9]{1,9})\.state\.crdtmesh/")


def state_version(type_url: str) -> int:
    """Returns the version in a state's type URL; 0 if it has none."""
    found = _VERSIONED.match(type_url)
    return int(found[1]) if found else 0


def versioned_url(type_url: str, version: int) -> str:
    """Returns the type URL for a state of this type and version."""
    return f"v{version}.state.crdtmesh/{type_url.rpartition('/')[2]}" if version else type_url

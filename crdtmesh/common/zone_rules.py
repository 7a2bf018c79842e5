"""Loads a time zone from the `tzdata` package.

`zoneinfo` prefers the system's files, which may be years old on a machine that gets no updates.
"""

import zoneinfo
from importlib import resources
from pathlib import Path
from typing import Final

_PACKAGE: Final = resources.files("tzdata")
_NAMES: Final = frozenset((_PACKAGE / "zones").read_text().split())


def load_zone(name: str) -> zoneinfo.ZoneInfo:
    """Returns the zone of an IANA name, or the machine's zone for `localtime`.

    Raises:
        ValueError: no zone has this name.
        OSError: its file cannot be read now.
    """
    # stored data: a schedule may name one of the copies that a system keeps in these two folders.
    key = name.removeprefix("posix/").removeprefix("right/")
    if key not in _NAMES and key != "localtime":
        raise ValueError(f"no zone {name!r:.64}")
    path = Path("/etc/localtime") if key == "localtime" else _PACKAGE / "zoneinfo" / key
    with path.open("rb") as file:
        return zoneinfo.ZoneInfo.from_file(file, name)

"""Loads a time zone from the system's files or from the `tzdata` package, whichever has the newer rules.

`zoneinfo` always prefers the system's files, which may be years old on a machine that gets no updates.
"""

import re
import zoneinfo
from pathlib import Path
from typing import Final

import tzdata  # type: ignore[import-untyped]

_PACKAGE: Final = Path(tzdata.__file__).with_name("zoneinfo")

# The files that name a folder's IANA release: `tzdata.zi` on Linux and in the package, `+VERSION` on macOS.
_RELEASE_FILES: Final = ("tzdata.zi", "+VERSION")
_RELEASE: Final = re.compile(rb"\d{4}[a-z]+")
_HEADER_BYTES: Final = 32


def load_zone(name: str) -> zoneinfo.ZoneInfo:
    """Returns a zone by the newer rules. The system's win a tie, and lose if their release is unknown.

    Raises:
        ValueError: neither source has a zone of this name.
        OSError: a file cannot be read now. The other source is not tried, because its rules may be outdated.
    """
    if re.search(r"[\\:]", name) or any(part in ("", ".", "..") for part in name.split("/")):
        raise ValueError(f"a relative name expected, got {name!r:.64}")
    system = [Path(folder) for folder in zoneinfo.TZPATH if Path(folder, name).is_file()][:1]
    package = [_PACKAGE] if (_PACKAGE / name).is_file() else []
    if not system and not package:
        raise ValueError(f"no zone {name!r:.64}")
    with (max([*system, *package], key=_release_in) / name).open("rb") as file:
        return zoneinfo.ZoneInfo.from_file(file, name)


def _release_in(folder: Path) -> str:
    """Returns the IANA release of a folder of zones, such as `2025b`; empty if it names none."""
    if folder == _PACKAGE:
        return str(tzdata.IANA_VERSION)
    for name in _RELEASE_FILES:
        if (folder / name).is_file():
            with (folder / name).open("rb") as file:
                if match := _RELEASE.search(file.read(_HEADER_BYTES)):
                    return match[0].decode()
    return ""

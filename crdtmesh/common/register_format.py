"""The stored form of a linearizable register's value. Clients meet it in the register's map of replaced values."""

from typing import Final

LINEARIZABLE_URL: Final = "crdtmesh/value"
"""Type URL of a linearizable register. Its bytes are a version (`VERSION_BYTES`) and a canonically encoded value."""

VERSION_BYTES: Final = 8

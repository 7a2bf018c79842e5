"""Fuzz targets for every parser of external bytes.

Each target catches the errors that its parser declares. Any other exception is a failure.
"""

from typing import Final

from tests.fuzz import (
    client_targets,
    crdt_targets,
    page_targets,
    peer_targets,
    settings_targets,
    stream_targets,
    table_targets,
    trust_targets,
)
from tests.fuzz.engine import Target

__all__ = ["TARGETS", "Target"]

TARGETS: Final = (
    *settings_targets.TARGETS,
    *peer_targets.TARGETS,
    *crdt_targets.TARGETS,
    *client_targets.TARGETS,
    *page_targets.TARGETS,
    *stream_targets.TARGETS,
    *table_targets.TARGETS,
    *trust_targets.TARGETS,
)

"""Shows the warnings that a node sends with its responses."""

import functools
import logging


@functools.lru_cache(maxsize=64)
def warn_once(warning: str) -> None:
    """Logs a warning, unless this process has logged it before. The node repeats it with every response."""
    logging.getLogger("crdtmesh.sdk").warning("%s", warning)

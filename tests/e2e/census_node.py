"""`crdtmesh up` without the garbage collector. On SIGUSR1 it counts its objects by type, and writes them to a file."""

import gc
import json
import os
import runpy
import signal
from collections import Counter
from pathlib import Path

CENSUS_VARIABLE = "CENSUS_PATH"


def by_type(objects):
    return Counter(f"{type(each).__module__}.{type(each).__qualname__}" for each in objects)


def write_census(*_):
    """Writes the objects that only a collection frees, and then the objects that remain."""
    gc.set_debug(gc.DEBUG_SAVEALL)
    gc.collect()
    gc.set_debug(0)
    garbage = by_type(gc.garbage)
    gc.garbage.clear()
    gc.collect()
    path = Path(os.environ[CENSUS_VARIABLE])
    path.with_suffix(".part").write_text(json.dumps({"garbage": garbage, "alive": by_type(gc.get_objects())}))
    path.with_suffix(".part").rename(path)


if __name__ == "__main__":
    gc.disable()
    signal.signal(signal.SIGUSR1, write_census)
    runpy.run_module("crdtmesh.cli", run_name="__main__")

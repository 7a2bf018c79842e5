"""Ends a forked process without freeing its objects, which would copy all pages that it shares with the nursery."""

import atexit
import os
import sys
import threading
from collections.abc import Callable
from typing import NoReturn


def run_and_exit(program: Callable[[], int | None]) -> NoReturn:
    """Runs a program, and exits as Python does: after its threads and exit handlers, and with flushed output."""
    try:
        code = program()
    except SystemExit as ended:
        if not isinstance(ended.code, int | None):
            raise
        code = ended.code
    threading._shutdown()
    atexit._run_exitfuncs()
    sys.stdout.flush()
    sys.stderr.flush()
    os._exit(code or 0)

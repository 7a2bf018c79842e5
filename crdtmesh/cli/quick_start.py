"""Keeps the garbage collector away from the objects that imports create, which saves a fifth of a short command.

These objects stay until the process ends. The collector would traverse them repeatedly while they are created, and
again at the exit. Anything that a command allocates afterwards is collected as usual, so it may run for any time.
"""

import contextlib
import gc
from collections.abc import Iterator
from typing import Final


class _Imports:
    """Controls the collector during imports.

    Attributes:
        is_own_process: whether this process only runs a command. Another program's garbage must not be frozen.
    """

    def __init__(self) -> None:
        self.is_own_process = False

    @contextlib.contextmanager
    def uncollected(self) -> Iterator[None]:
        """Pauses the collector during a block of imports, and hides all existing objects from it afterwards."""
        if not self.is_own_process:
            yield
            return
        gc.disable()
        try:
            yield
        finally:
            gc.freeze()
            gc.enable()


IMPORTS: Final = _Imports()

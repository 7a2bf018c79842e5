"""Virtual time for tests of the SDK's timers."""

import asyncio


class Clock(asyncio.SelectorEventLoop):
    """An event loop that skips ahead in time whenever it is idle."""

    def __init__(self) -> None:
        super().__init__()
        self._passed_s = 0.0

    def time(self) -> float:
        return self._passed_s

    def _run_once(self) -> None:
        if not self._ready and self._scheduled:
            self._passed_s = max(self._passed_s, self._scheduled[0].when())
        super()._run_once()

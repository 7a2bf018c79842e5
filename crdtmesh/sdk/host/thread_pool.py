"""Reusable threads for synchronous handlers.

They are daemons, unlike those of a `ThreadPoolExecutor`, so that a handler that hangs does not keep its host from
ending. Their number has no limit, so it does not keep other handlers from starting either.
"""

import contextlib
import queue
import threading
from collections.abc import Callable
from typing import TypeAlias

Worker: TypeAlias = "queue.SimpleQueue[Callable[[], object] | None]"
"""A thread's inbox. The thread calls each function, and ends at None."""


class ThreadPool:
    """Lends out threads. One that has been given back ends after `idle_s_max`."""

    def __init__(self, name: str, *, idle_s_max: float) -> None:
        self._name = name
        self._idle_s_max = idle_s_max
        self._idle: list[Worker] = []

    def take(self) -> Worker:
        """Returns the thread that was given back last, or a new one. Raises `RuntimeError` if none can be started."""
        with contextlib.suppress(IndexError):
            return self._idle.pop()
        worker: Worker = queue.SimpleQueue()
        threading.Thread(target=self._serve, args=(worker,), name=self._name, daemon=True).start()
        return worker

    def give_back(self, worker: Worker) -> None:
        """Makes a thread available again. Any thread may call this."""
        self._idle.append(worker)

    def _serve(self, worker: Worker) -> None:
        while self._run_next(worker):
            pass

    def _run_next(self, worker: Worker) -> bool:
        """Returns whether the thread goes on. This is a function, so that an idle thread holds no call's arguments."""
        try:
            work = worker.get(timeout=self._idle_s_max)
        except queue.Empty:
            try:
                self._idle.remove(worker)
            except ValueError:  # it is lent out
                return True
            return False
        if work is not None:
            work()
        return work is not None

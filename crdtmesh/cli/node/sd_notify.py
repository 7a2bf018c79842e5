"""Reports the state of the node to systemd, or to another supervisor that has set `NOTIFY_SOCKET`.

The protocol is that of sd_notify(3): datagrams of `KEY=VALUE` lines. Without the variable nothing is sent.
"""

import asyncio
import logging
import os
import socket
from collections.abc import Callable
from typing import Final

from crdtmesh.common.terminal_text import visible
from crdtmesh.observability import logs

_LOG: Final = logging.getLogger(__name__)

# How often the status text is compared with the one that was sent last.
STATUS_PERIOD_S: Final = 1.0


class SystemdNotifier:
    """Sends notifications to this process's supervisor, if it has one."""

    def __init__(self) -> None:
        # Removed from the environment: the actors' process must not report for the node.
        path = os.environ.pop("NOTIFY_SOCKET", "")
        self._address = f"\0{path[1:]}" if path.startswith("@") else path
        self._beat_s = int(os.environ.pop("WATCHDOG_USEC", "0")) / 2_000_000
        self._timer: asyncio.TimerHandle | None = None
        self._status_timer: asyncio.TimerHandle | None = None

    def ready(self, status: Callable[[], str]) -> None:
        """Reports that the node is ready, and starts feeding the watchdog from the event loop if one is configured.

        Args:
            status: returns the text for `systemctl status`, which is sent again whenever it has changed.
        """
        text = status()
        self._tell(f"READY=1\nSTATUS={visible(text)}")
        if self._address:
            self._follow(status, text)
        if self._address and self._beat_s:
            self._beat()

    def stopping(self) -> None:
        """Reports that the node is draining. The watchdog is still fed."""
        if self._status_timer is not None:
            self._status_timer.cancel()
        self._tell("STOPPING=1\nSTATUS=draining")

    def stopped(self) -> None:
        """Stops feeding the watchdog."""
        if self._timer is not None:
            self._timer.cancel()

    def _follow(self, status: Callable[[], str], sent: str) -> None:
        text = status()
        if text != sent:
            self._tell(f"STATUS={visible(text)}")  # escaped, because another line would be another command
        self._status_timer = asyncio.get_running_loop().call_later(STATUS_PERIOD_S, self._follow, status, text)

    def _beat(self) -> None:
        self._tell("WATCHDOG=1")
        self._timer = asyncio.get_running_loop().call_later(self._beat_s, self._beat)

    def _tell(self, message: str) -> None:
        if not self._address:
            return
        try:
            with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as connection:
                connection.connect(self._address)
                connection.send(message.encode())
        except OSError as error:
            logs.event(_LOG, logging.WARNING, "supervisor.not_told", reason=error.strerror)

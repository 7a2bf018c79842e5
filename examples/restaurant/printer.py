"""The receipt printer at the bar, and the layout of what it prints."""

import os
from collections.abc import Iterable
from pathlib import Path

WIDTH = 32  # characters on 58 mm paper


def layout(title: str, items: Iterable[tuple[str, int]]) -> str:
    """Returns a receipt with an amount in cents for each item, and their total."""
    rows = [*items]
    total = _row("TOTAL", sum(cents for _, cents in rows))
    return "\n".join([_plain(title), "", *(_row(*row) for row in rows), "-" * WIDTH, total, "\n\n"])


def _row(text: str, cents: int) -> str:
    amount = f"{'-' * (cents < 0)}{abs(cents) // 100}.{abs(cents) % 100:02}"
    room = WIDTH - len(amount) - 1
    return f"{_plain(text):{room}.{room}} {amount}"


def _plain(text: str) -> str:
    """Removes control characters, with which a name could open the cash drawer."""
    return "".join(filter(str.isprintable, text))


class Device:
    """Appends to `$RECEIPT_PRINTER`, such as /dev/usb/lp0, or else to ~/receipts.txt."""

    def write(self, text: str) -> None:
        """Prints a text. Raises OSError if the printer is off."""
        with Path(os.environ.get("RECEIPT_PRINTER", "~/receipts.txt")).expanduser().open("a", encoding="utf-8") as file:
            file.write(text)


device = Device()

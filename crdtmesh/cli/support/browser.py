"""Opens a page in the browser of the user who runs a command."""

import contextlib
from typing import Final
lazy import webbrowser

import click

from crdtmesh.common.operating_system import has_display

open_option: Final = click.option(
    "--open/--no-open", "is_opened", default=True, help="Open the web UI in a browser, if a display is available."
)


def open_page(address: str, *, is_wanted: bool) -> None:
    """Shows a page, unless there is only a terminal, which a text browser would take over."""
    if is_wanted and has_display():
        with contextlib.suppress(webbrowser.Error):
            webbrowser.open(address)

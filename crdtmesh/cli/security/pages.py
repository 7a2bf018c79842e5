"""`crdtmesh pages`: signs phones and browsers in to an application's page, and out again."""

import datetime as dt
import json
import sys
from pathlib import Path
from typing import Any

import click
lazy import segno

from crdtmesh.cli.security.token_reach import uninformed_among
from crdtmesh.cli.support.browser import open_page
from crdtmesh.cli.support.client import client_command, fail, split_name
from crdtmesh.cli.support.options import format_option
from crdtmesh.cli.support.padded_columns import echo, echo_table
from crdtmesh.cli.support.page_script import script_files
from crdtmesh.common.networks import is_loopback_url
from crdtmesh.errors import ConfigError
lazy from crdtmesh.sdk.client.client import Client
lazy from crdtmesh.wire.gen.crdtmesh.v1 import pages_pb2


@click.group(name="pages")
def command() -> None:
    """Sign phones and browsers in to the application's page, and out again."""


@command.command()
@click.argument("holder")
@click.argument("template", metavar="[SYSTEM/]TEMPLATE")
@click.option("--days", type=click.IntRange(1, 3_650), default=90, show_default=True, help="Validity in days.")
@click.option("--url", default="", help="The page's origin. Default: this node's, or another's that serves the page.")
@click.option("--open/--no-open", "is_opened", default=True, help="Open a link to this machine in a browser.")
@client_command
async def invite(client: Client, holder: str, template: str, days: int, url: str, is_opened: bool, output: str) -> None:
    """Print a link that signs one browser in, within an hour, and its QR code.

    The page then calls the instance HOLDER of TEMPLATE, which must be concurrent, without timers or subscriptions.
    """
    system, template = split_name(template)
    request = pages_pb2.InvitePageRequest(holder=holder, system=system, template=template, days=days, url=url)
    response = await client.unary("Pages.Invite", request)
    if output == "json":
        click.echo(json.dumps({"link": response.link, **_fields(response.sign_in)}))
        return
    click.echo(response.link)
    if is_loopback_url(response.link):
        click.echo("only this machine can open it; phones need a node with --www-plain or --www-certificate", err=True)
        open_page(response.link, is_wanted=is_opened)
    elif sys.stdout.isatty():
        segno.make_qr(response.link).terminal(compact=sys.stdout.encoding.lower() == "utf-8")


@command.command(name="list")
@client_command
async def list_sign_ins(client: Client, output: str) -> None:
    """List the sign-ins and the unused links."""
    found = (await client.unary("Pages.List", pages_pb2.ListPagesRequest())).sign_ins
    if output == "json":
        click.echo(json.dumps({"sign_ins": [*map(_fields, found)]}))
        return
    rows = [
        (each.holder, f"{each.system}/{each.template}", "yes" if each.used else "no", _day(each.expires_s))
        for each in found
    ]
    echo_table(("HOLDER", "TEMPLATE", "USED", "UNTIL"), rows)


@command.command()
@click.argument("holder")
@client_command
async def revoke(client: Client, holder: str, output: str) -> None:
    """Sign all browsers of a holder out, on all nodes. This cannot be undone.

    The command names the members that may still accept them.
    """
    count = (await client.unary("Pages.Revoke", pages_pb2.RevokePageRequest(holder=holder))).count
    absent = uninformed_among(await client.members(), (await client.status()).majority.voters).absent
    unknown = f"this node knows no sign-in of {holder!r:.64}"
    if not count and not absent:
        fail(f"{unknown}; see crdtmesh pages list", output=output)
    if output == "json":
        click.echo(json.dumps({"revoked": holder, "count": count, "absent": absent}))
        return
    echo(f"{holder} is signed out" if count else f"{unknown}; any that another node has issued is revoked")
    if absent:
        echo(f"not reachable, and accepting the sign-ins until they return: {', '.join(absent)}")


@command.command()
@click.argument("folder", metavar="DIR", type=click.Path(file_okay=False, path_type=Path))
@format_option
def script(folder: Path, output: str) -> None:
    """Copy mesh.js and mesh.d.ts into DIR, in place of earlier copies. No running node is needed."""
    files = {folder / name: content for name, content in script_files().items()}
    try:
        folder.mkdir(parents=True, exist_ok=True)
        for path, content in files.items():
            path.write_bytes(content)
    except OSError as error:
        raise ConfigError(f"cannot write {error.filename or folder}: {error.strerror}") from None
    paths = [*map(str, files)]
    echo(json.dumps({"files": paths}) if output == "json" else f"wrote {' and '.join(paths)}")


def _fields(sign_in: pages_pb2.PageSignIn) -> dict[str, Any]:
    return {field.name: getattr(sign_in, field.name) for field in sign_in.DESCRIPTOR.fields}


def _day(at_s: int) -> str:
    return f"{dt.datetime.fromtimestamp(at_s, dt.UTC):%Y-%m-%d}"

"""`crdtmesh invite`: creates a token with which a new machine can join the cluster."""

import datetime as dt
import secrets
from pathlib import Path

import click

from crdtmesh.cli.security.identity import identity_dir_option, show
from crdtmesh.cli.support.client import client_command
from crdtmesh.cli.support.options import file_option, load_config
from crdtmesh.identity.errors import IdentityError
lazy from crdtmesh.cli.security.certs import load_authority, name_of
lazy from crdtmesh.identity.authority import fingerprint
lazy from crdtmesh.identity.invitations import ALIASES_MAX, ID_SIZE_BYTES, SECRET_SIZE_BYTES, InvitationBook, Token
lazy from crdtmesh.sdk.client.client import Client

MINUTES_MAX = 7 * 24 * 60
USES_MAX = 100


@click.command()
@click.argument("name", required=False)
@click.option(
    "--minutes", type=click.IntRange(1, MINUTES_MAX), default=60, show_default=True, help="Validity in minutes."
)
@click.option(
    "--uses", type=click.IntRange(1, USES_MAX), default=1, show_default=True, help="How many machines may use it."
)
@identity_dir_option
@file_option
@client_command
async def command(
    client: Client,
    *,
    name: str | None,
    minutes: int,
    uses: int,
    identity_dir: Path | None,
    file: Path | None,
    output: str,
) -> None:
    """Print a token with which a new machine can join the cluster.

    Run this on the machine that has the CA's private key, while its node is running, because that node redeems the
    token. With NAME, the token is valid only for the node with that name, even if it already has a certificate.
    """
    status = await client.status()
    config = load_config({"identity_dir": identity_dir, "file": file, "cluster": status.cluster})
    addresses = [listener.removeprefix("join ") for listener in status.listeners if listener.startswith("join ")]
    folder = config.identity
    if not addresses or not folder.authority_key.exists():
        raise IdentityError(
            f"node {status.name} can't let others in: it needs a certificate, and the CA's key in "
            f"{folder.path}; run this on the machine where crdtmesh certs init was run, and restart its node "
            "if it was started before that"
        )
    if name is not None and uses != 1:
        raise IdentityError("a token for one name can be used only once")
    authority = load_authority(config)
    if name is not None:
        name_of(authority, "node", name)
    now_s = dt.datetime.now(dt.UTC).timestamp()
    number, secret = secrets.token_bytes(ID_SIZE_BYTES), secrets.token_bytes(SECRET_SIZE_BYTES)
    token = Token(
        address=addresses[0],
        aliases=tuple(addresses[1:][:ALIASES_MAX]),
        fingerprint=fingerprint(authority.certificate),
        cluster=status.cluster,
        id=number.hex(),
        secret=secret.hex(),
        expires_s=int(now_s) + 60 * minutes,
    )
    InvitationBook(folder.invitations).add(
        number=number, secret=secret, uses=uses, expires_s=token.expires_s, name=name or "", now_s=now_s
    )
    text = token.encode()
    show(
        output,
        [f"crdtmesh join {text}" + (f" --name {name}" if name else "")],
        {"token": text, "address": token.address, "expires_s": token.expires_s, "uses": uses, "name": name or ""},
    )
    if output == "text":
        click.echo(f"good for {uses} use{'s' * (uses > 1)}, {minutes} minutes; anyone who has it can join", err=True)

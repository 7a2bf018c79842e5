"""`crdtmesh join`: redeems an invitation token for this machine's certificate and keys."""

import asyncio
import ipaddress
import shlex
import time
from pathlib import Path

import click

from crdtmesh.cli.security.identity import identity_dir_option, show
from crdtmesh.cli.support.client import read_input
from crdtmesh.cli.support.options import file_option, format_option, load_config
from crdtmesh.config.settings import NodeConfig
from crdtmesh.identity.errors import IdentityError
from crdtmesh.identity.files import IdentityFolder, locked, read_secret, write_secret
from crdtmesh.identity.revocations import RevocationList
lazy from crdtmesh.identity import authority
lazy from crdtmesh.identity.authority import new_request
lazy from crdtmesh.identity.invitations import Token
lazy from crdtmesh.identity.joining import redeem


@click.command()
@click.argument("token")
@click.option("--name", help="This node's name, unique in the cluster. Default: the hostname.")
@click.option("--renew", is_flag=True, help="Replace this machine's certificate and keys.")
@identity_dir_option
@file_option
@format_option
def command(
    token: str, name: str | None, renew: bool, identity_dir: Path | None, file: Path | None, output: str
) -> None:
    """Fetch this machine's certificate and keys with an invitation token.

    If TOKEN is `-`, it is read from standard input. The private key is generated locally and never leaves this machine.
    Afterwards, start the node with the command that is printed.
    """
    found = Token.decode(read_input(first_line=True) if token == "-" else token)  # noqa: S105
    config = load_config({"name": name, "identity_dir": identity_dir, "file": file, "cluster": found.cluster})
    if time.time() >= found.expires_s:
        raise IdentityError("the token has expired; create another with crdtmesh invite")
    folder = config.identity
    # The lock is a file in the folder, so an unwritable folder fails before the token is used up.
    with locked(folder.certificate(config.name)):
        _check_room(config, found.fingerprint, renew=renew)
        request = new_request(config.name)
        granted = asyncio.run(redeem(found, config.name, request))
        if granted.cluster != found.cluster:
            raise IdentityError(f"the server is of cluster {granted.cluster!r:.64}, not {found.cluster!r:.64}")
        _write(folder.authority, granted.authority, renew=renew)
        _write(folder.gossip_keys, granted.gossip_keys, renew=renew)
        _write(folder.cluster_secret, granted.cluster_secret, renew=renew)
        revocations = RevocationList(folder.revocations, config.cluster, granted.authority)
        revocations.merge(granted.revocations)
        revocations.store()
        if granted.inviter != config.name:  # also with --renew, because the machine or its disk may be new
            write_secret(folder.inviter(config.name), granted.inviter.encode(), replaces=True)
        # The certificate is written last, because it marks the identity as complete.
        write_secret(folder.certificate(config.name), request.bundle(granted.certificate), replaces=renew)
    up = _command_of(config, granted.local_host, granted.gossip, identity_dir)
    show(
        output,
        [f"this machine is node {config.name} of cluster {config.cluster}; start it with", f"  {up}"],
        {
            "name": config.name,
            "cluster": config.cluster,
            "identity_dir": str(folder.path),
            "certificate": str(folder.certificate(config.name)),
            "gossip": granted.gossip,
            "up": up,
        },
    )


def _check_room(config: NodeConfig, fingerprint: str, *, renew: bool) -> None:
    """Checks that the new identity can be stored, before the token is used.

    Raises:
        IdentityError: without `renew`, the folder belongs to another CA, or this node already has a certificate.
    """
    folder = config.identity
    if folder.authority.exists() and authority.fingerprint(folder.authority.read_bytes()) != fingerprint and not renew:
        raise IdentityError(f"{folder.path} has another authority; move it away, name another folder, or add --renew")
    if folder.certificate(config.name).exists() and not renew:
        raise IdentityError(
            f"{folder.certificate(config.name)} exists: this machine has joined; add --renew to replace its certificate"
        )


def _write(path: Path, data: bytes, *, renew: bool) -> None:
    """Writes a file that the whole cluster shares. Another node on this machine may have written it already."""
    if path.exists() and read_secret(path) == data:
        return
    write_secret(path, data, replaces=renew)


def _command_of(config: NodeConfig, host: str, gossip: str, identity_dir: Path | None) -> str:
    default = NodeConfig()
    address = ipaddress.ip_address(host)
    if not address.is_loopback:  # DHCP may give the machine another address
        host = "0.0.0.0" if address.version == 4 else "::"  # noqa: S104 - peers must authenticate
    parts = ["crdtmesh up", f"--bind {host}", f"--join {gossip}"]
    if config.name != default.name:
        parts.append(f"--name {config.name}")
    if config.cluster != default.cluster:
        parts.append(f"--cluster {config.cluster}")
    if identity_dir is not None and IdentityFolder(identity_dir) != default.identity:
        parts.append(f"--identity-dir {shlex.quote(str(identity_dir))}")
    return " ".join(parts)

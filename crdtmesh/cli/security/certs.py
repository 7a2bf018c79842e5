"""`crdtmesh certs`: the authority of a cluster, and certificates that it signs."""

import datetime as dt
import secrets
from pathlib import Path

import click

from crdtmesh.cli.security.identity import identity_options, show
from crdtmesh.cli.support.options import load_config
from crdtmesh.config.settings import NodeConfig
from crdtmesh.errors import ConfigError
from crdtmesh.identity.errors import IdentityError
from crdtmesh.identity.files import read_secret, write_secret
from crdtmesh.identity.keys import KEY_SIZE_BYTES, encode_keys
from crdtmesh.identity.names import ROLES, Name, Role, parse
from crdtmesh.identity.revocations import RevocationList
lazy from crdtmesh.identity.authority import Authority, expiry, fingerprint, new_request
lazy from crdtmesh.identity.joining import note_issued

DAYS_MAX = 3_650


@click.group(name="certs")
def command() -> None:
    """Create the certificate authority (CA) and issue certificates."""


@command.command()
@identity_options
def init(output: str, **options: object) -> None:
    """Create the cluster's CA, and its gossip key and secret if they are missing.

    Run this once per cluster, on the machine that will issue certificates and invitations. Nothing is overwritten.
    """
    config = load_config(options)
    folder = config.identity
    if folder.authority.exists():
        raise IdentityError(f"{folder.authority} exists and is never overwritten; move it away, or name another folder")
    # An interrupted run leaves a key without a certificate. This run reuses that key.
    key = read_secret(folder.authority_key) if folder.authority_key.exists() else None
    authority = Authority.new(config.cluster, now=_now(), key=key)
    new = {
        folder.gossip_keys: encode_keys([secrets.token_bytes(KEY_SIZE_BYTES)]),
        folder.cluster_secret: f"{secrets.token_hex(KEY_SIZE_BYTES)}\n".encode(),
    }
    made = {path: data for path, data in new.items() if not path.exists()}
    if key is None:
        made[folder.authority_key] = authority.key
    made[folder.authority] = authority.certificate  # last: it marks the folder as complete
    for path, data in made.items():
        write_secret(path, data)
    ends = expiry(authority.certificate).isoformat()
    mark = fingerprint(authority.certificate)
    show(
        output,
        [
            f"authority of cluster {config.cluster}, good until {ends}, SHA-256 {mark}",
            *(f"  {path}" for path in made),
            f"keep {folder.authority_key} safe: anyone who has it can add nodes to this cluster",
        ],
        {
            "cluster": config.cluster,
            "authority": str(folder.authority),
            "authority_key": str(folder.authority_key),
            "gossip_keys": str(folder.gossip_keys),
            "fingerprint": mark,
            "expires": ends,
        },
    )


@command.command()
@click.argument("name", required=False)
@click.option(
    "--role",
    type=click.Choice(ROLES),
    default="node",
    show_default=True,
    help=("The holder's role: node, or a client role."),
)
@click.option("--days", type=click.IntRange(1, DAYS_MAX), default=365, show_default=True, help="Validity in days.")
@click.option("--renew", is_flag=True, help="Replace the existing certificate. A running node reloads it.")
@click.option(
    "--request",
    type=click.Path(path_type=Path),
    help=("Sign this certificate signing request (PEM), and print the certificate."),
)
@identity_options
def issue(
    name: str | None, role: Role, days: int, renew: bool, request: Path | None, output: str, **options: object
) -> None:
    """Issue a certificate for a node or a client. NAME defaults to the configured node name.

    The private key and the certificate are written to one file. For a node, that is IDENTITY_DIR/nodes/NAME.pem, where
    `up` looks for it. A revoked name is readmitted, with the new key only.
    """
    config = load_config(options)
    authority = load_authority(config)
    holder = name_of(authority, role, config.name if name is None else name)
    if request is not None:
        certificate = authority.sign(_read(request), holder, now=_now(), days=days)
        _record(config, authority, holder, certificate)
        ends = expiry(certificate).isoformat()
        show(
            output,
            [certificate.decode().rstrip()],
            {"name": holder.uri, "certificate": certificate.decode(), "expires": ends},
        )
        return
    path = config.identity.certificate(holder.name, role)
    if path.exists() and not renew:
        raise IdentityError(f"{path} exists and is never overwritten without --renew")
    made = new_request(holder.name)
    certificate = authority.sign(made.signing_request, holder, now=_now(), days=days)
    write_secret(path, made.bundle(certificate), replaces=renew)
    _record(config, authority, holder, certificate)
    ends = expiry(certificate).isoformat()
    show(
        output,
        [f"certificate of {holder.uri}, good until {ends}", f"  {path}"],
        {"name": holder.uri, "certificate": str(path), "expires": ends},
    )


def _record(config: NodeConfig, authority: Authority, holder: Name, certificate: bytes) -> None:
    """Lists a new certificate as issued, and readmits its holder if the name was revoked."""
    note_issued(config.identity, holder, certificate)
    revocations = load_revocations(config)
    if revocations.is_revoked(holder):
        click.echo(f"{holder.name} was revoked, and is readmitted with this certificate's key", err=True)
    revocations.readmit(authority, holder, certificate)
    revocations.store()


def load_revocations(config: NodeConfig) -> RevocationList:
    """Loads this machine's revocation list.

    Raises:
        IdentityError: the list or the CA's certificate can't be read.
    """
    folder = config.identity
    revocations = RevocationList(folder.revocations, config.cluster, _read(config.authority or folder.authority))
    revocations.load()
    return revocations


def load_authority(config: NodeConfig) -> Authority:
    """Loads the CA of the configured cluster from this machine's files.

    Raises:
        IdentityError: the CA's files are missing or unusable, or the CA belongs to another cluster.
    """
    folder = config.identity
    if not folder.authority_key.exists():
        if folder.authority.exists():
            raise IdentityError(
                f"{folder.authority_key} is not on this machine, which has joined a cluster; run this where "
                "crdtmesh certs init was run, or run crdtmesh invite NAME there, and then the printed command "
                "here with --renew"
            )
        raise IdentityError(
            f"{folder.authority_key} does not exist; create a CA with crdtmesh certs init, or run this on the "
            "machine that has the CA's key"
        )
    authority = Authority.load(_read(config.authority or folder.authority), read_secret(folder.authority_key))
    if authority.cluster != config.cluster:
        raise IdentityError(
            f"{folder.path} has the authority of cluster {authority.cluster!r}, not of {config.cluster!r}; "
            "select the right one with --cluster or --identity-dir"
        )
    return authority


def name_of(authority: Authority, role: Role, name: str) -> Name:
    """Returns the name to put into a certificate.

    Raises:
        ConfigError: the name is invalid.
    """
    holder = Name(authority.cluster, role, name)
    if parse(holder.uri) != holder:
        raise ConfigError(f"NAME: expected 1 to 128 letters, digits, dots or hyphens, got {name!r:.64}")
    return holder


def _read(path: Path) -> bytes:
    try:
        return path.read_bytes()
    except OSError as error:
        raise IdentityError(f"{path} can't be read: {error.strerror}") from None


def _now() -> dt.datetime:
    return dt.datetime.now(dt.UTC)

"""Which files hold a node's credentials, and the check that a node beyond loopback has them."""

import hashlib
import os
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from crdtmesh.common.text_files import decode
from crdtmesh.config.settings import NodeConfig
from crdtmesh.errors import ConfigError
from crdtmesh.identity.errors import IdentityError
from crdtmesh.identity.files import read_secret
from crdtmesh.links.security import is_loopback
from crdtmesh.node.data.location import data_elsewhere

SECRET_SIZE_BYTES_MIN: Final = 16


# A file's modification time, size and inode; None if the file is missing.
FileState = tuple[int, int, int] | None


@dataclass(frozen=True, slots=True)
class CredentialFiles:
    """Paths of the credential files. A file that is not used is None."""

    authority: Path | None
    certificate: Path | None
    certificate_key: Path | None
    gossip_keys: Path | None
    cluster_secret: Path | None

    @classmethod
    def of(cls, config: NodeConfig) -> CredentialFiles:
        """Selects the files that the settings name, or else those in the identity folder."""
        folder = config.identity
        return cls(
            _given_or_there(config.authority, folder.authority),
            _given_or_there(config.certificate, folder.certificate(config.name)),
            config.certificate_key,
            _given_or_there(config.gossip_keys, folder.gossip_keys),
            _given_or_there(None, folder.cluster_secret),
        )

    def watched(self) -> list[Path]:
        """Returns the files that are reloaded when they change: all that are used, except for the cluster secret."""
        return list(filter(None, (self.authority, self.certificate, self.certificate_key, self.gossip_keys)))


def is_replaceable(path: Path) -> bool:
    """Returns whether this process may replace a file atomically."""
    return os.access(path.parent, os.W_OK)


def require_files(config: NodeConfig, files: CredentialFiles) -> None:
    """Rejects a non-loopback node without credentials. The error names the commands that create them.

    Raises:
        ConfigError: a file is missing.
    """
    if is_loopback(config.bind):
        return
    has_identity = files.certificate is not None and files.authority is not None
    if has_identity and files.gossip_keys is not None:
        return
    folder = config.identity
    cluster = "" if config.cluster == NodeConfig().cluster else f" --cluster {config.cluster}"
    if config.identity_dir is not None:
        cluster += f" --identity-dir {config.identity_dir}"
    commands = []
    if not has_identity:
        if not folder.authority_key.exists() and files.authority is None:
            commands.append(f"crdtmesh certs init{cluster}")
        commands.append(f"crdtmesh certs issue {config.name}{cluster}")
    # `certs init` makes the key too.
    if files.gossip_keys is None and not any("certs init" in command for command in commands):
        commands.append(f"crdtmesh keys generate{cluster}")
    # A renamed machine has a certificate for its old name. With a new certificate it would be a new, empty node.
    elsewhere = "" if has_identity else data_elsewhere(config)
    where = f"; {elsewhere}. Otherwise run on the first machine" if elsewhere else ". On the first machine run"
    raise ConfigError(
        f"bind: {config.bind} is beyond loopback, and this node has no "
        f"{'certificate' if not has_identity else 'gossip key'} in {folder.path}{where}\n"
        + "".join(f"  {command}\n" for command in commands)
        + "on every other one the command that crdtmesh invite prints there; or write --insecure to let anyone who "
        "reaches this address join, read and change everything"
    )


def _given_or_there(given: Path | None, default: Path) -> Path | None:
    """Returns the given path, which is checked when it is read, or else the default path if that exists."""
    return given if given is not None else default if default.exists() else None


def read_cluster_secret(path: Path) -> bytes:
    """Reads the cluster secret.

    Raises:
        IdentityError: the file can't be used.
    """
    try:
        secret = bytes.fromhex(decode(read_secret(path)))
    except ValueError:
        secret = b""
    if not SECRET_SIZE_BYTES_MIN <= len(secret) <= hashlib.blake2b.MAX_KEY_SIZE:
        raise IdentityError(f"{path}: {SECRET_SIZE_BYTES_MIN} to 64 bytes in hexadecimal expected")
    return secret


def file_state(path: Path) -> FileState:
    """Returns a value that changes when a file does."""
    try:
        found = path.stat()
    except OSError:
        return None
    return found.st_mtime_ns, found.st_size, found.st_ino

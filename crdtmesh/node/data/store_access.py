"""Selects a node's store from its settings, and reads the database password and the storage keys.

Secrets are not settings. They come from files or from the environment, so `config show` and `status` never show them.
"""

import json
import os
from functools import partial
from pathlib import Path
from typing import Final, NamedTuple

from crdtmesh.common.database_urls import DatabaseUrl
from crdtmesh.common.text_files import UnreadableText, decode, saved_value
from crdtmesh.config.settings import NodeConfig
from crdtmesh.config.sources import KEY_VARIABLES, PASSWORD_VARIABLE
from crdtmesh.errors import ConfigError
from crdtmesh.identity.errors import IdentityError
from crdtmesh.identity.keys import KEY_SIZE_BYTES, key_id, parse_keys, read_keys
from crdtmesh.persistence.errors import StoreUnreachable
from crdtmesh.persistence.node_files import NodeFiles
from crdtmesh.persistence.row_codec import StorageKeys
from crdtmesh.persistence.sql.store import Position, SqlOptions
from crdtmesh.persistence.store_files import DATABASE_NAME

DATABASE_NOTE: Final = "database.json"


class DatabaseNote(NamedTuple):
    """A note in the data directory of a node that uses a database. The node does not need it to start.

    It lets a start notice that the database was restored to an older state or has lost the store, or that the setting
    `store` was forgotten.
    """

    url: str
    node: str
    store: int
    commits: int

    @classmethod
    def read(cls, directory: Path) -> DatabaseNote | None:
        """Returns the note of a directory; None if there is none, or it can't be read."""
        try:
            found = json.loads((directory / DATABASE_NOTE).read_bytes())
            return cls(str(found["url"]), str(found["node"]), int(found["store"]), int(found["commits"]))
        except OSError, ValueError, KeyError, TypeError:
            return None

    def write(self, directory: Path) -> None:
        """Replaces the note; raises `OSError`."""
        NodeFiles(directory).write(DATABASE_NOTE, json.dumps(self._asdict()).encode())


def database_in_force(config: NodeConfig) -> DatabaseUrl | None:
    """Returns the database that holds the node's store, or None. A store in the data directory takes precedence."""
    return None if config.database is None or os.path.exists(config.data_path / DATABASE_NAME) else config.database


def sql_options(config: NodeConfig, url: DatabaseUrl, keys: StorageKeys) -> SqlOptions:
    """Returns the options of the node's store in a database."""
    note = DatabaseNote.read(config.data_path)
    if note is not None and note.node != config.name and not config.store_claim:
        note = None  # another node has used this directory
    return SqlOptions(
        url=url,
        node=config.name,
        cluster=config.cluster,
        password=partial(_password, config.store_password_file, url),
        pool=(config.store_pool or config.system) if config.store_claim else "",
        keys=keys,
        last_position=None if note is None else Position(note.store, note.commits),
    )


def _password(file: Path | None, url: DatabaseUrl) -> str:
    if file is None:
        return os.environ.get(PASSWORD_VARIABLE) or url.password or os.environ.get("PROXY_DATABASE_SECRET", "")
    try:
        return decode(file.read_bytes()).rstrip("\r\n")
    except (OSError, UnreadableText) as error:
        reason = error.strerror if isinstance(error, OSError) else "it is no text file"
        raise StoreUnreachable(f"the password file {file} can't be read: {reason}") from None


def storage_keys(config: NodeConfig) -> StorageKeys:
    """Returns the storage keys by id: first those of the key file, then those of the variables.

    Raises:
        ConfigError: the file or a variable does not hold keys of 32 bytes in base64.
    """
    found: dict[str, list[bytes]] = {}
    if config.storage_key_file is not None:
        try:
            found[str(config.storage_key_file)] = read_keys(config.storage_key_file)
        except IdentityError as error:
            raise ConfigError(f"storage_key_file: {error}") from None
    for variable in KEY_VARIABLES:
        if text := saved_value(os.environ.get(variable, "")):
            try:
                found[variable] = parse_keys(text.replace(",", "\n").encode(errors="replace"))
            except IdentityError:
                found[variable] = [b""]
    for source, keys in found.items():
        if any(len(key) != KEY_SIZE_BYTES for key in keys):
            raise ConfigError(
                f"{source}: expected keys of {KEY_SIZE_BYTES} bytes in base64, as `openssl rand -base64 32` prints one"
            )
    return {key_id(key): key for keys in found.values() for key in keys}

"""Fills a database as Spawn's proxy would, according to its migrations and to the cipher of the library Cloak."""

import base64
import contextlib
import itertools
import os
from typing import NamedTuple

from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes

from crdtmesh.persistence.sql.drivers import connect

KEY = bytes(range(32))
KEY_TEXT = base64.b64encode(KEY).decode()
INT64 = "type.googleapis.com/google.protobuf.Int64Value"

_TABLES = {
    "postgresql": """(id bigint PRIMARY KEY, actor varchar(255), system varchar(255), status varchar(255),
        node varchar(255), revision integer, tags jsonb, data_type varchar(255), data bytea,
        inserted_at timestamp, updated_at timestamp)""",
    "mariadb": """(id bigint PRIMARY KEY, actor text, system text, status text, node text, revision bigint, tags json,
        data_type text NOT NULL, data longblob, inserted_at timestamp, updated_at timestamp)
        CHARACTER SET utf8mb4 WITH SYSTEM VERSIONING PARTITION BY SYSTEM_TIME LIMIT 1000 AUTO""",
}


class Row(NamedTuple):
    actor: str
    data: bytes | None
    data_type: str = INT64
    system: str = "shop"
    status: str = "DEACTIVATED"
    tags: str | None = "{}"


def encrypted(state, key=KEY):
    nonce = os.urandom(16)
    cipher = Cipher(algorithms.AES(key), modes.GCM(nonce)).encryptor()
    cipher.authenticate_additional_data(b"AES256GCM")
    ciphertext = cipher.update(state) + cipher.finalize()
    return b"\x01\x0aAES.GCM.V1" + nonce + cipher.tag + ciphertext


def create_snapshots(url, rows, *, rows_per_insert=500):
    """Creates the table with these rows, whose ids count from 0."""
    numbered = ((number, *row) for number, row in enumerate(rows))
    with contextlib.closing(connect(url, url.password)) as connection:
        connection.execute(f"CREATE TABLE snapshots {_TABLES[url.kind]}")
        while batch := list(itertools.islice(numbered, rows_per_insert)):
            values = ", ".join(["(%s, %s, %s, %s, %s, %s, %s, now())"] * len(batch))
            statement = f"INSERT INTO snapshots (id, {', '.join(Row._fields)}, updated_at) VALUES {values}"
            connection.execute(statement, list(itertools.chain(*batch)))

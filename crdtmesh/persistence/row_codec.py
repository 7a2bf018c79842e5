"""Row codec: adds a CRC-32 to each row, or encrypts it with AES-256-GCM.

    plain row        checksum = CRC-32 of key and data     data as written
    encrypted row    checksum = -1 - (key id << 31 | salt) data = nonce (12 bytes), ciphertext, tag (16 bytes)

A row is encrypted with a data key that HKDF derives from the storage key and a random salt. Each run draws a new salt,
and another after 2**28 rows, which stays far below the limit of 2**32 random nonces for one key (NIST SP 800-38D).
Because the checksum column names the key, SQL alone finds the rows that a rotation still has to rewrite.

The row's table and key are authenticated with it, so a moved row does not decrypt. The node's name is not, so a backup
can be restored for another node.

The store's metadata lists the keys that its rows may have, such as `1f0c22aa,plain:MAC`. The first key is the current
key and authenticates the list. Plain rows are accepted only while the list contains `plain`.
"""

import hmac
import os
import secrets
import zlib
from collections.abc import Mapping, Sequence
from typing import Any, Final

lazy from cryptography.exceptions import InvalidTag
lazy from cryptography.hazmat.primitives.ciphers.aead import AESGCM
lazy from cryptography.hazmat.primitives.hashes import SHA256
lazy from cryptography.hazmat.primitives.kdf.hkdf import HKDF

from crdtmesh.persistence.backend import Checksums, StoredRow, StoreTable
from crdtmesh.persistence.errors import CorruptRecord, StoreKeyMissing, shown

StorageKeys = Mapping[str, bytes]
"""Storage keys by their id of eight hexadecimal digits. The first key encrypts, and all keys decrypt."""

PLAIN: Final = "plain"

FORMAT_ENCRYPTED: Final = 6

ROWS_PER_DATA_KEY: Final = 1 << 28

_SALT_BITS: Final = 31
_NONCE_BYTES: Final = 12


def key_ids_in(encryption: str) -> list[str]:
    """Returns the ids in `StoreMeta.encryption`, the current key first; `[PLAIN]` for a store without encryption."""
    return encryption.partition(":")[0].split(",") if encryption else [PLAIN]


def checksum_of(key: bytes, data: bytes) -> int:
    """Returns the checksum of a plain row; the key of a log row counts as empty."""
    return zlib.crc32(data, zlib.crc32(key))


class RowCodec:
    """Converts between the rows of one store and their contents.

    Args:
        keys: empty for a store without encryption.

    Attributes:
        key_id: id of the key that encrypts, or `PLAIN` if there is none.
    """

    def __init__(self, keys: StorageKeys) -> None:
        self._keys = dict(keys)
        self.key_id = next(iter(keys), PLAIN)
        self._accepts_plain = True
        self._ciphers: dict[int, AESGCM] = {}
        self._checksum = 0
        self._rows_left = 0

    @property
    def checksums(self) -> Checksums:
        """The range of the checksum column, which holds a key's id, in rows that the current key has encrypted."""
        highest = -1 - (int(self.key_id, 16) << _SALT_BITS)
        return highest - (1 << _SALT_BITS) + 1, highest

    def use(self, keys: StorageKeys) -> None:
        """Encrypts with the first of these keys from now on. Earlier keys still decrypt."""
        self._keys.update(keys)
        self.key_id = next(iter(keys))
        self._rows_left = 0

    def admit(self, encryption: str, where: str) -> None:
        """Checks that the keys can read a store with this `StoreMeta.encryption`. Sets whether plain rows are valid.

        Raises:
            StoreKeyMissing: a key is missing.
            CorruptRecord: the list of keys was altered.
        """
        needed = key_ids_in(encryption)
        if missing := [key_id for key_id in needed if key_id != PLAIN and key_id not in self._keys]:
            given = f"the given keys are {', '.join(self._keys)}" if self._keys else "no key was given"
            raise StoreKeyMissing(
                f"{where} is encrypted with key {', '.join(missing):.200}, but {given}; "
                "name a file with that key by --storage-key-file or CRDTMESH_STORAGE_KEY_FILE"
            )
        if encryption and (needed[0] == PLAIN or encryption != self._signed(needed)):
            raise CorruptRecord(f"the list of storage keys in {where} was altered; restore a backup")
        self._accepts_plain = PLAIN in needed

    def encryption(self, earlier: Sequence[str] = ()) -> str:
        """Returns the `StoreMeta.encryption` of a store whose rows have the current key or one of the earlier keys."""
        return "" if self.key_id == PLAIN else self._signed([*dict.fromkeys([self.key_id, *earlier])])

    def _signed(self, key_ids: Sequence[str]) -> str:
        listed = ",".join(key_ids)
        mac = hmac.digest(self._derived(key_ids[0], b"key list"), listed.encode(), "sha256")
        return f"{listed}:{mac[:16].hex()}"

    def encode(self, table: StoreTable, keys: Sequence[Any], contents: Sequence[bytes]) -> list[StoredRow]:
        """Returns the rows to store for these keys and contents."""
        if self.key_id == PLAIN:
            return list(zip(keys, _checksums(table, keys, contents), contents, strict=True))
        if self._rows_left < len(keys):
            self._checksum = self.checksums[1] - secrets.randbits(_SALT_BITS)
            self._rows_left = ROWS_PER_DATA_KEY
        self._rows_left -= len(keys)
        checksum, encrypt = self._checksum, self._cipher(self._checksum).encrypt
        random = os.urandom(_NONCE_BYTES * len(keys))
        nonces = [random[at : at + _NONCE_BYTES] for at in range(0, len(random), _NONCE_BYTES)]
        bodies = map(encrypt, nonces, contents, _associated(table, keys))
        return [(key, checksum, nonce + body) for key, nonce, body in zip(keys, nonces, bodies, strict=True)]

    def decode(self, table: StoreTable, rows: Sequence[StoredRow]) -> tuple[Sequence[Any], Sequence[bytes]]:
        """Verifies a non-empty list of stored rows, and returns their keys and their contents.

        Raises:
            CorruptRecord: a row was damaged, altered or moved.
        """
        keys, checksums, stored = zip(*rows, strict=True)
        contents = self._decoded_together(table, keys, checksums, stored)
        return keys, [self._decoded(table, *row) for row in rows] if contents is None else contents

    def _decoded_together(
        self, table: StoreTable, keys: Sequence[Any], checksums: Sequence[int], stored: Sequence[bytes]
    ) -> Sequence[bytes] | None:
        """Fast path that decodes all rows in C loops. Returns None if the rows have to be decoded one by one."""
        try:
            if checksums[0] >= 0:
                return stored if self._accepts_plain and _checksums(table, keys, stored) == list(checksums) else None
            by_checksum = {checksum: self._cipher(checksum) for checksum in set(checksums)}
            ciphers = map(by_checksum.__getitem__, checksums)
            nonces = [data[:_NONCE_BYTES] for data in stored]
            bodies = [data[_NONCE_BYTES:] for data in stored]
            decrypt = type(by_checksum[checksums[0]]).decrypt
            return list(map(decrypt, ciphers, nonces, bodies, _associated(table, keys)))
        except Exception:  # the slow path names the row and the cause
            return None

    def _decoded(self, table: StoreTable, key: Any, checksum: int, data: bytes) -> bytes:
        where = f"{table} row {shown(key)}"
        # SQLite may return any type from a damaged page.
        if not isinstance(key, int if table == "log" else bytes) or not isinstance(data, bytes):
            raise CorruptRecord(f"{where}: bytes expected, {type(data).__name__} found; restore a backup")
        if isinstance(checksum, int) and checksum < 0 and self._keys:
            return self._decrypted(checksum, data, _associated(table, [key])[0], where)
        if not self._accepts_plain:
            raise CorruptRecord(f"{where} is not encrypted, unlike the rest of the store; restore a backup")
        [expected] = _checksums(table, [key], [data])
        if expected != checksum:
            raise CorruptRecord(f"{where}: checksum {expected:#x} expected, {shown(checksum)} found; restore a backup")
        return data

    def _decrypted(self, checksum: int, data: bytes, associated: bytes, where: str) -> bytes:

        try:
            return self._cipher(checksum).decrypt(data[:_NONCE_BYTES], data[_NONCE_BYTES:], associated)
        except InvalidTag, KeyError, ValueError:
            raise CorruptRecord(
                f"{where} does not decrypt: it was damaged, altered or moved; restore a backup"
            ) from None

    def _cipher(self, checksum: int) -> AESGCM:
        """Returns the cipher of the data key that a checksum names; raises KeyError if its storage key is unknown."""
        cipher = self._ciphers.get(checksum)
        if cipher is None:
            key_id, salt = divmod(-1 - checksum, 1 << _SALT_BITS)
            cipher = self._ciphers[checksum] = AESGCM(self._derived(f"{key_id:08x}", b"rows" + salt.to_bytes(4, "big")))
        return cipher

    def _derived(self, key_id: str, purpose: bytes) -> bytes:

        return HKDF(SHA256(), length=32, salt=None, info=b"crdtmesh storage " + purpose).derive(self._keys[key_id])


def _checksums(table: StoreTable, keys: Sequence[Any], contents: Sequence[bytes]) -> list[int]:
    if table == "log":
        return list(map(zlib.crc32, contents))
    return list(map(zlib.crc32, contents, map(zlib.crc32, keys)))


def _associated(table: StoreTable, keys: Sequence[Any]) -> list[bytes]:
    """Returns the associated data of rows: the table's first letter and the key."""
    if table == "log":
        return [b"l%d" % key for key in keys]
    letter = table[:1].encode()
    return [letter + key for key in keys]

"""The gossip key file: one base64 key per line. The first key encrypts, and every key decrypts.

A rotation has three steps, each completed on every node before the next begins: `add` a key at the end, `use` it, and
`remove` the old keys. Running nodes reload the file automatically. Serf's keyring format, a JSON list of the same keys,
is accepted too.
"""

import base64
import binascii
import hashlib
import json
import re
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from crdtmesh.common.text_files import UnreadableText, decode
from crdtmesh.identity.errors import IdentityError
from crdtmesh.identity.files import read_secret

KEY_SIZE_BYTES: Final = 32
# An undecryptable packet costs one attempt per key. A rotation needs only two keys.
KEYS_MAX: Final = 16

_HEAD: Final = "# Keys that seal gossip: the first one seals, all of them open. See docs/operations/security.md.\n"
_ROTATION: Final = re.compile(r"^# rotation ([0-9a-f]{64})", re.MULTILINE)


def read_keys(path: Path) -> list[bytes]:
    """Reads the keys of a file. The first key encrypts.

    Raises:
        IdentityError: the file can't be read or parsed. The message names the file.
    """
    data = read_secret(path)
    try:
        return parse_keys(data)
    except IdentityError as error:
        raise IdentityError(f"{path}: {error}") from None


def parse_keys(data: bytes) -> list[bytes]:
    """Parses the contents of a key file.

    Raises:
        IdentityError: a line is not a base64 key of 16, 24 or 32 bytes, or there are no keys or too many.
    """
    keys = []
    for number, text in enumerate(_texts(data), 1):
        try:
            key = base64.b64decode(text, validate=True)
        except binascii.Error, ValueError:
            key = b""
        if len(key) not in (16, 24, 32):
            # Never quote the text, because it may be a mistyped key.
            raise IdentityError(f"key {number}: 16, 24 or 32 bytes in base64 expected")
        keys.append(key)
    if not 1 <= len(keys) <= KEYS_MAX:
        raise IdentityError(f"1 to {KEYS_MAX} keys expected, got {len(keys)}")
    return list(dict.fromkeys(keys))


def encode_keys(keys: Sequence[bytes], rotation: str = "") -> bytes:
    """The contents of a file with these keys. `rotation` is what `read_rotation` will return."""
    lines = [base64.b64encode(key).decode() for key in keys]
    if rotation:
        lines.insert(0, f"# rotation {rotation}")
    return (_HEAD + "".join(f"{line}\n" for line in lines)).encode()


def read_rotation(path: Path) -> str:
    """Returns the key hash of the last rotation order that was applied to a valid key file, or "".

    It is a comment in that file, so that it is written and copied together with the keys. A rotation by hand keeps it,
    because the node would otherwise carry out the old order again.
    """
    found = _ROTATION.search(decode(read_secret(path)))
    return "" if found is None else found[1]


def used_mark(keys: Sequence[bytes]) -> str:
    """The comment that records that the step `use` has produced this list. Any change of the keys outdates it."""
    return f"# used {' '.join(map(key_id, keys))}"


def is_marked_used(path: Path, keys: Sequence[bytes]) -> bool:
    """Whether a valid key file has the `used_mark` of these keys."""
    return used_mark(keys) in decode(read_secret(path)).splitlines()


def with_first(keys: Sequence[bytes], wanted_id: str) -> list[bytes]:
    """Returns the keys in their cyclic order, beginning with the one that has this id. That can undo the step `use`.

    Raises:
        IdentityError: no key has this id.
    """
    ids = [key_id(key) for key in keys]
    wanted_id = wanted_id.strip().lower()
    if wanted_id not in ids:
        # Never quote the text, because it may be the key itself.
        raise IdentityError(f"--key: expected the id of one of this file's keys: {', '.join(ids)}")
    first = ids.index(wanted_id)
    return [*keys[first:], *keys[:first]]


def key_id(key: bytes) -> str:
    """Eight hexadecimal digits that identify a key without revealing it."""
    return hashlib.blake2b(key, digest_size=4, person=b"crdtmesh-key").hexdigest()


def rotated(keys: Sequence[bytes], step: str, *, new_key: bytes) -> list[bytes]:
    """Returns the keys after one step of a rotation.

    Args:
        keys: the current keys.
        step: `add` appends a key for decryption, `use` makes the last key encrypt, and `remove` keeps only the first.
        new_key: the key that `add` appends.

    Raises:
        IdentityError: the step is not possible with the current keys.
    """
    if step == "add":
        if len(keys) >= KEYS_MAX:
            raise IdentityError(f"a file holds at most {KEYS_MAX} keys; end the rotation first: keys rotate remove")
        return [*keys, new_key]
    if len(keys) < 2:
        raise IdentityError(f"{step}: two keys expected, got {len(keys)}; begin a rotation first: keys rotate add")
    return [keys[-1], *keys[:-1]] if step == "use" else [keys[0]]


def _texts(data: bytes) -> list[str]:
    try:
        text = decode(data)
        if text.lstrip().startswith("["):
            found = json.loads(text)
            return [item if isinstance(item, str) else "" for item in found]
    except UnreadableText as error:
        raise IdentityError(f"a text file of keys expected: {error}") from None
    except json.JSONDecodeError:
        raise IdentityError("a text file of keys expected") from None
    lines = (line.strip() for line in text.splitlines())
    return [line for line in lines if line and not line.startswith("#")]

"""The header `Idempotency-Key`, by which an HTTP client gives its request an operation id."""

from __future__ import annotations

import hashlib
from typing import Final

from crdtmesh.replication.state.entries.operation_ids import OPERATION_ID_CHARS_MAX

KEY_HEADER: Final = "Idempotency-Key"


def key_in(header: str) -> str:
    """Returns the key in the header's value. The header's specification quotes it, and most clients do not."""
    key = header.strip()
    return key[1:-1] if key.startswith('"') and key.endswith('"') else key


def operation_id_of(key: str) -> str:
    """Returns a key as an operation id. A key that is too long or not printable is hashed."""
    if len(key) <= OPERATION_ID_CHARS_MAX and key.isprintable():
        return key
    return "sha256:" + hashlib.sha256(key.encode(errors="surrogatepass")).hexdigest()

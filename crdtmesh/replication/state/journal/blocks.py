"""The blocks of the id journal, and their stored format.

A block is a list of three byte strings: the 8-byte *tokens* by which the index finds it, the owners of the stored work
that needs it, and a body that depends on its `Kind`.

A *proof* says that an id took effect. A *detail*, such as a result or an action, proves nothing if it has the stamp of
a single-writer write, because that write may have lost.
"""

import enum
import zlib
from collections.abc import Iterable, Sequence
from hashlib import blake2b
from typing import Final, NamedTuple, cast

from crdtmesh.crdts.core.scalars import pack_flat, unpack_scalars
from crdtmesh.crdts.core.values import decode, encode
from crdtmesh.replication.state.entries.operation_ids import Answer

TOKEN_BYTES: Final = 8
_SECOND_BYTES: Final = 4
_PROOF_BYTES: Final = 8
_RESULT_FIELDS: Final = 7

# The fastest level. The repeated parts of records, such as type URLs and stamps, compress well at any level.
_ZLIB_LEVEL: Final = 1

NO_CHECK: Final = bytes(4)
"""The check of an id of which only the token is known. It matches every id with that token."""


class Kind(enum.Enum):
    """What a block's body has. The value is part of its page's key."""

    PROOFS = "p"
    """For each token, the Unix second at which its id expires, and its `check_of`."""
    HOLDS = "h"
    """For each token, the owner that has applied its id."""
    RECORDS = "r"
    """Elements of a key's set of ids."""
    HELD_RECORDS = "k"
    """The same for ids with a hold, and their holds."""
    ACTIONS = "a"
    """Elements of the set that has the ids' actions."""
    LARGE_RESULTS = "l"
    """Elements of the set that has their large results."""
    RESULTS = "s"
    """For each token, the `SharedResult` of a single-writer write."""


class Block(NamedTuple):
    """A decoded block."""

    tokens: bytes
    owners: bytes
    body: bytes


class SharedResult(NamedTuple):
    """The details of one write that are stored together with those of its neighbours.

    Attributes:
        request, action: as in `retry_records.actions_key`. The action is empty if no program has chosen the id.
    """

    operation_id: str
    until_ms: int
    answer: Answer
    request: str
    action: str


def token_of(text: str) -> bytes:
    """Returns the hash under which an operation id, or a hash of a call, is stored and indexed."""
    return blake2b(text.encode(), digest_size=TOKEN_BYTES).digest()


def check_of(operation_id: str) -> bytes:
    """Returns four more bytes of hash. Among millions of ids, a token alone could take a new id for a retry."""
    return zlib.crc32(operation_id.encode()).to_bytes(len(NO_CHECK), "big")


def split(tokens: bytes) -> list[bytes]:
    """Splits concatenated tokens or owners."""
    return [tokens[start : start + TOKEN_BYTES] for start in range(0, len(tokens), TOKEN_BYTES)]


def block_in(element: bytes) -> Block:
    """Decodes an element of a page. A malformed one gives an empty block."""
    match decode(element):
        case (bytes(tokens), bytes(owners), bytes(body)) if len(tokens) % TOKEN_BYTES == 0:
            return Block(tokens, owners, body)
    return Block(b"", b"", b"")


def of_proofs(proofs: Sequence[tuple[bytes, bytes, bytes]]) -> Block:
    """Builds a block from the token, the encoded expiry second and the check of each id."""
    tokens = b"".join([token for token, _, _ in proofs])
    return Block(tokens, b"", b"".join([until + check for _, until, check in proofs]))


def proves(block: Block, token: bytes, check: bytes, now_ms: int) -> bool:
    """Whether a block of proofs has an id that has not expired."""
    for position in _positions(block, token):
        proof = block.body[position * _PROOF_BYTES : (position + 1) * _PROOF_BYTES]
        if proof[_SECOND_BYTES:] in (check, NO_CHECK) and int.from_bytes(proof[:_SECOND_BYTES], "big") * 1_000 > now_ms:
            return True
    return False


def of_holds(holds: Sequence[tuple[bytes, bytes]]) -> Block:
    """Builds a block from the token and the owner of each hold."""
    owners = [owner for _, owner in holds]
    return Block(b"".join([token for token, _ in holds]), b"".join(sorted(set(owners))), b"".join(owners))


def holds(block: Block, token: bytes, owner: bytes) -> bool:
    """Whether a block of holds says that this work has applied an id."""
    return any(block.body.startswith(owner, position * TOKEN_BYTES) for position in _positions(block, token))


def of_records(elements: Sequence[bytes], tokens: Iterable[bytes], owners: Iterable[bytes] = ()) -> Block:
    """Builds a block from encoded elements of a set of ids."""
    body = zlib.compress(pack_flat(elements), _ZLIB_LEVEL)
    return Block(b"".join(dict.fromkeys(tokens)), b"".join(sorted(set(owners))), body)


def records_in(block: Block) -> list[bytes]:
    """The inverse of `of_records`."""
    return cast("list[bytes]", unpack_scalars(zlib.decompress(block.body)))


def of_results(results: Sequence[SharedResult]) -> Block:
    """Builds a block of shared results. It has the hashes of the ids instead of their text."""
    fields: list[str | bytes | int] = []
    for operation_id, until_ms, answer, request, action in results:
        fields += (check_of(operation_id), until_ms, answer.type_url, answer.payload, answer.stamp, request, action)
    tokens = b"".join([token_of(each.operation_id) for each in results])
    return Block(tokens, b"", zlib.compress(pack_flat(fields), _ZLIB_LEVEL))


def shared_records(block: Block, operation_id: str, kind: Kind) -> list[bytes]:
    """Returns an id's shared results as the elements that its set of `RECORDS` or of `ACTIONS` would have."""
    fields, records = unpack_scalars(zlib.decompress(block.body)), list[bytes]()
    for position in _positions(block, token_of(operation_id)):
        row = tuple(fields[position * _RESULT_FIELDS : (position + 1) * _RESULT_FIELDS])
        check, until_ms, url, payload, stamp, request, action = cast(
            "tuple[bytes, int, str, bytes, bytes, str, str]", row
        )
        if check != check_of(operation_id):
            continue
        if kind is Kind.RECORDS:
            records.append(encode((operation_id, until_ms, url, payload, stamp)))
        elif kind is Kind.ACTIONS and action:
            records.append(encode((operation_id, until_ms, request, action.encode(errors="replace"), stamp)))
    return records


def _positions(block: Block, token: bytes) -> list[int]:
    """Returns the numbers of a block's tokens that equal this one."""
    positions = []
    start = block.tokens.find(token)
    while start >= 0:
        if start % TOKEN_BYTES == 0:
            positions.append(start // TOKEN_BYTES)
        start = block.tokens.find(token, start + 1)
    return positions

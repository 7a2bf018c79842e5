"""The layers of a datagram.

An outgoing message or compound message is compressed if that is enabled and makes it shorter, given a checksum if the
caller asks for one, encrypted if there is a key, and prefixed with the label. Incoming packets are unwrapped in reverse
order. Compound and compressed messages may nest, within limits on depth and total size.
"""

import struct
import zlib
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field

from gossip import lzw
from gossip.codec import PACKET_SIZE_BYTES_MAX, check_map, decode, pack, read_bytes, read_uint, unpack_map
from gossip.errors import DecodeError, RejectReason
from gossip.messages import Message, MessageType
from gossip.security import (
    NONCE_SIZE_BYTES,
    PADDING_SIZE_BYTES_MAX,
    SEALED_OVERHEAD_BYTES,
    VERSION_PADDED,
    VERSION_PLAIN,
    Keyring,
    add_label,
    strip_label,
)

COMPOUND_PARTS_MAX = 255
"""Maximum number of parts in a compound message, whose count field is one byte."""

COMPOUND_OVERHEAD_BYTES = 2
"""The type byte and the count byte. Each part needs two more bytes for its length."""

_DEPTH_MAX = 4
"""Maximum nesting depth. Real senders nest only two levels: a compound inside a compressed message."""

_EXPANDED_SIZE_BYTES_MAX = 4 * PACKET_SIZE_BYTES_MAX
"""Maximum total decompressed size of one packet. A normal packet has 1,400 bytes before compression."""

_PARTS_MAX = 1_024
"""Maximum number of parts in one packet, about four full compounds.

Without this limit, 64 KiB could hold 32,000 empty parts, each of which would be reported as an error.
"""

_CRC_HEADER = struct.Struct(">BI")
CRC_OVERHEAD_BYTES = _CRC_HEADER.size

Entropy = Callable[[int], bytes]


@dataclass(frozen=True, slots=True)
class Opened:
    """The content of a datagram: its usable messages, and why the other parts were dropped."""

    messages: list[Message]
    rejected: list[DecodeError]


def compound(parts: Sequence[bytes]) -> bytes:
    """Joins messages into a compound message. A single message is returned unwrapped.

    Args:
        parts: 1 to 255 messages, none of them empty, because old agents crash on an empty part.
    """
    if len(parts) == 1:
        return parts[0]
    head = struct.pack(f">BB{len(parts)}H", MessageType.COMPOUND, len(parts), *map(len, parts))
    return head + b"".join(parts)


def wrap_compressed(message: bytes) -> bytes:
    """Compresses a message and wraps it in a `COMPRESS` message."""
    return bytes((MessageType.COMPRESS,)) + pack({"Algo": 0, "Buf": lzw.compress(message)})


def unwrap_compressed(body: object, *, size_bytes_max: int) -> bytes:
    """Decompresses the decoded map of a `COMPRESS` message.

    Raises:
        DecodeError: the algorithm is unknown, the data is corrupt, or the result is too large.
    """
    fields = check_map(body)
    if read_uint(fields, b"Algo", 255):
        raise DecodeError(RejectReason.NOT_SUPPORTED, "compressed by something other than LZW")
    return lzw.decompress(read_bytes(fields, b"Buf", size_bytes_max), size_bytes_max=size_bytes_max)


def add_crc(message: bytes) -> bytes:
    """Puts the checksum header in front."""
    return _CRC_HEADER.pack(MessageType.HAS_CRC, zlib.crc32(message)) + message


@dataclass(frozen=True, slots=True, kw_only=True)
class PacketLayers:
    """Applies and removes a datagram's layers: compound, compression, checksum, encryption and label.

    `entropy(n)` gives n bytes for nonces: `secrets.token_bytes` in production, a seeded source in simulation.
    """

    label: bytes = b""
    keyring: Keyring | None = None
    entropy: Entropy | None = None
    compression: bool = False
    verify_incoming: bool = True
    verify_outgoing: bool = True
    sealing_version: int = VERSION_PLAIN
    overhead_bytes: int = field(init=False, default=0)

    def __post_init__(self) -> None:
        label_size = 2 + len(self.label) if self.label else 0
        sealing = SEALED_OVERHEAD_BYTES if self.keyring else 0
        if self.keyring and self.sealing_version == VERSION_PADDED:
            sealing += PADDING_SIZE_BYTES_MAX
        object.__setattr__(self, "overhead_bytes", label_size + sealing)

    def seal(self, parts: Sequence[bytes], *, crc: bool) -> bytes:
        """Builds one datagram from all `parts`, applying compression, checksum, encryption and label as configured.

        Args:
            parts: 1 to 255 encoded messages.
            crc: whether to add a checksum, which the receiver must support.
        """
        packet = compound(parts)
        if self.compression:
            smaller = wrap_compressed(packet)
            packet = smaller if len(smaller) < len(packet) else packet
        if crc:
            packet = add_crc(packet)
        if self.keyring is not None and self.verify_outgoing:
            assert self.entropy is not None
            nonce = self.entropy(NONCE_SIZE_BYTES)
            packet = self.keyring.seal(packet, nonce=nonce, associated=self.label, version=self.sealing_version)
        return add_label(packet, self.label)

    def open(self, datagram: bytes) -> Opened:
        """Decodes the messages of a datagram. An invalid part of a compound does not affect the other parts.

        Raises:
            DecodeError: the whole datagram is invalid.
        """
        if len(datagram) > PACKET_SIZE_BYTES_MAX:
            raise DecodeError(RejectReason.TOO_LARGE, f"a datagram of {len(datagram)} bytes")
        label, packet = strip_label(datagram)
        if label != self.label:
            raise DecodeError(RejectReason.LABEL, f"expected label {self.label!r:.64}, got {label!r:.64}")
        packet = self._decrypt(packet)
        if len(packet) >= _CRC_HEADER.size and packet[0] == MessageType.HAS_CRC:
            checksum = _CRC_HEADER.unpack_from(packet)[1]
            packet = packet[_CRC_HEADER.size :]
            if zlib.crc32(packet) != checksum:
                raise DecodeError(RejectReason.CHECKSUM, "the checksum does not match")
        if packet and packet[0] not in (MessageType.COMPOUND, MessageType.COMPRESS):
            return Opened([decode(packet)], [])
        return _unfold(packet)

    def _decrypt(self, packet: bytes) -> bytes:
        if self.keyring is None:
            return packet
        try:
            return self.keyring.open(packet, associated=self.label)
        except DecodeError:
            if self.verify_incoming:
                raise
            return packet


def _unfold(packet: bytes) -> Opened:
    """Takes compounds and compressed messages apart, in order, without recursion."""
    opened = Opened([], [])
    room = _EXPANDED_SIZE_BYTES_MAX
    stack = [(packet, 0)]
    for _ in range(_PARTS_MAX):
        if not stack:
            return opened
        data, depth = stack.pop()
        try:
            if not data or data[0] not in (MessageType.COMPOUND, MessageType.COMPRESS):
                opened.messages.append(decode(data))
                continue
            if depth >= _DEPTH_MAX:
                opened.rejected.append(DecodeError(RejectReason.DEPTH, f"nested more than {_DEPTH_MAX} deep"))
            elif data[0] == MessageType.COMPRESS:
                limit = min(room, PACKET_SIZE_BYTES_MAX)
                inner = unwrap_compressed(unpack_map(memoryview(data)[1:]), size_bytes_max=limit)
                room -= len(inner)
                stack.append((inner, depth + 1))
            else:
                stack.extend((part, depth + 1) for part in reversed(_split(data, opened.rejected)))
        except DecodeError as error:
            opened.rejected.append(error)
    opened.rejected.append(DecodeError(RejectReason.TOO_LARGE, f"a packet of more than {_PARTS_MAX} parts"))
    return opened


def _split(data: bytes, rejected: list[DecodeError]) -> list[bytes]:
    """Returns the parts of a compound. If it is truncated, returns the complete parts and appends to `rejected`."""
    count = data[1] if len(data) > 1 else 0
    body = COMPOUND_OVERHEAD_BYTES + 2 * count
    if not count or body > len(data):
        raise DecodeError(RejectReason.MALFORMED, "a compound whose lengths are missing")
    parts = []
    for size in struct.unpack_from(f">{count}H", data, COMPOUND_OVERHEAD_BYTES):
        if body + size > len(data):
            rejected.append(DecodeError(RejectReason.MALFORMED, "a compound that ends early"))
            break
        parts.append(data[body : body + size])
        body += size
    return parts

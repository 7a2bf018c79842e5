"""Unsigned integers in the encoding of lib0, which all Yjs formats use: seven bits per byte, the low bits first."""

from crdtmesh.crdts.errors import CodecError


def read_varint(data: bytes, at: int, bits_max: int, source: str) -> tuple[int, int]:
    """Returns the number that begins at offset `at`, and the offset after it.

    Args:
        data: the encoded bytes.
        at: the offset of the number's first byte.
        bits_max: the encoding may not be longer than a number of this many bits needs. The caller checks the value.
        source: what the data is, for error messages, such as "an update of a text".

    Raises:
        CodecError: the data ends inside the number, or the encoding is too long.
    """
    number = shift = 0
    while shift < bits_max:
        if at >= len(data):
            raise CodecError(f"{source} ends early")
        byte = data[at]
        at += 1
        number |= (byte & 0x7F) << shift
        if byte < 0x80:
            return number, at
        shift += 7
    raise CodecError(f"expected a number of at most {bits_max} bits in {source}")

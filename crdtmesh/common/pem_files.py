"""Reads PEM certificates and keys, tolerating the damage that copying and saving commonly cause.

Mail programs quote, indent and wrap PEM text, editors prepend a byte-order mark, `cat` joins two files in the middle of
a line, and CI secrets put everything on one line. OpenSSL silently skips text that it does not recognise, such as the
second authority in a file. This module therefore finds the blocks itself, and returns them in OpenSSL's own format.
"""

import contextlib
import functools
import getpass
import re
import ssl
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from crdtmesh.common.operating_system import secret_file
from crdtmesh.common.text_files import UnreadableText, decode, has_mark

HAS_PASSWORD: Final = "the private key has a password; take it away by openssl pkey -in FILE -out NEW"  # noqa: S105

# Mail programs replace two hyphens with one long dash.
_DASHES: Final = "[-\u2010-\u2015]{2,5}"
_MARK: Final = re.compile(rf"{_DASHES}(BEGIN|END)\s([A-Z0-9\s]+){_DASHES}")
# Characters to strip from base64: whitespace, line breaks escaped by JSON or a shell, and mail quoting.
_BETWEEN: Final = re.compile(r"\\[nr]|[\s>|]")
_BASE64: Final = re.compile(r"[A-Za-z0-9+/]+={0,2}")
_LINE_CHARS: Final = 64


def pem(data: bytes) -> bytes:
    """Returns the PEM blocks of a file in the strict format that OpenSSL and gRPC need, without other text.

    Raises:
        UnreadableText: there is no block, a block is truncated, or the encoding contradicts the byte-order mark.
    """
    text = decode(data) if has_mark(data) else data.decode(errors="replace")
    marks = list(_MARK.finditer(text))
    if not marks:
        message = "certificates or keys in PEM expected, but there is no line -----BEGIN"
        raise UnreadableText(f"{message}; a file in DER is converted by openssl x509 or pkey, -inform der")
    blocks = []
    for begin, end in zip(marks[::2], [*marks[1::2], None], strict=False):
        if begin[1] != "BEGIN" or end is None or end[1] != "END":
            line = 1 + text[: begin.start()].count("\n")
            raise UnreadableText(f"line {line}: a whole {_label(begin)} expected, and a part found; copy all of it")
        blocks.append(_block(_label(begin), text[begin.end() : end.start()]))
    return "".join(blocks).encode()


def load_files(
    context: ssl.SSLContext, certificate: Path, key: Path | None = None, trusted: Path | None = None
) -> None:
    """Loads a certificate, its key and the trusted authorities into a TLS context.

    Args:
        context: a client or server context.
        certificate: the certificate file, with its chain.
        key: its private key; None if it is in the certificate's file.
        trusted: the authorities' certificates, or None to add none.

    Raises:
        OSError: a file can't be read or used; `ssl.SSLError` is one.
        UnreadableText: as in `pem`, or the private key is missing, or has a password and there is no terminal to prompt
            on.
    """
    if trusted is not None:
        with openssl_path(trusted) as found:
            context.load_verify_locations(found)
    with openssl_path(certificate) as found, openssl_path(key or certificate) as found_key:
        if b"PRIVATE KEY-----" not in found_key.read_bytes():
            raise UnreadableText(f"{key or certificate}: no private key; name its file by --certificate-key")
        context.load_cert_chain(found, found_key, _password)


@contextlib.contextmanager
def openssl_path(path: Path) -> Iterator[Path]:
    """Yields the path of a normalized copy of a PEM file, or the original path if it needs no repair.

    This is needed because Python's `ssl` loads certificates and keys only from files.

    Raises:
        OSError: the file can't be read.
        UnreadableText: as in `pem`, with the file's path in the message.
    """
    data = path.read_bytes()
    try:
        meant = pem(data)
    except UnreadableText as error:
        raise UnreadableText(f"{path}: {error}") from None
    if meant == data:
        yield path
        return
    with secret_file(meant) as corrected:
        yield corrected


def _label(mark: re.Match[str]) -> str:
    return " ".join(mark[2].split())


def _block(label: str, body: str) -> str:
    bare = _BETWEEN.sub("", body).replace("=3D", "=")  # "=3D" is "=" in quoted-printable mail
    if _BASE64.fullmatch(bare):
        body = "\n".join(bare[at : at + _LINE_CHARS] for at in range(0, len(bare), _LINE_CHARS))
    return f"-----BEGIN {label}-----\n{body.strip()}\n-----END {label}-----\n"


@functools.cache
def _password() -> str:
    """Prompts once for a private key's password. OpenSSL would prompt at each load, and block the node."""
    if sys.stdin is None or not sys.stdin.isatty():
        raise UnreadableText(HAS_PASSWORD)
    return getpass.getpass("Password of the private key: ")

"""Replaces a node's certificate file, and stores its recent certificates beside it; see `identity.renewal`."""

from pathlib import Path

from crdtmesh.identity.files import write_secret
from crdtmesh.identity.renewal import accept, extend_history, fall_back


def install_renewed(path: Path, offered: bytes, authorities: bytes, *, now_s: float) -> None:
    """Installs a renewed certificate. The history is written first, so that a power cut can't lose the old one.

    Raises:
        IdentityError, OSError: the certificate is refused, or a file can't be used.
    """
    current = path.read_bytes()
    renewed = accept(current, offered, authorities, now_s=now_s)
    write_secret(_history_path(path), extend_history(_read_history(path), current, renewed), replaces=True)
    write_secret(path, renewed, replaces=True)


def install_fallback(path: Path, authorities: bytes, *, now_s: float) -> None:
    """Replaces an outdated certificate with a valid one from the history, if there is one.

    Raises:
        IdentityError, OSError: a file can't be used.
    """
    fallback = fall_back(path.read_bytes(), _read_history(path), authorities, now_s=now_s)
    if fallback is not None:
        write_secret(path, fallback, replaces=True)


def _history_path(path: Path) -> Path:
    return path.with_name(f"{path.name}.history")


def _read_history(path: Path) -> bytes:
    try:
        return _history_path(path).read_bytes()
    except FileNotFoundError:
        return b""

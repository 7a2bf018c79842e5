"""Reads the folder of an application's page into memory. Anyone may fetch these files, so only web types are read."""

import hashlib
import unicodedata
from collections.abc import Iterable
from pathlib import Path
from typing import Final, NamedTuple

from crdtmesh.edge.contracts.reloading import FilesState
from crdtmesh.errors import ConfigError

FILES_MAX: Final = 1_000
SIZE_BYTES_MAX: Final = 16 << 20
"""Every phone fetches all files once a day, and keeps them in its browser's cache."""

INDEX: Final = "/index.html"
RESERVED: Final = "/mesh/"
"""The paths of the node's own."""

_NAMES_MAX: Final = 10 * FILES_MAX  # including those that are not served, because each poll visits them

_TYPES: Final = frozendict(
    {
        **{f".{name}": f"text/{name}; charset=utf-8" for name in ("html", "css")},
        **dict.fromkeys((".js", ".mjs"), "text/javascript; charset=utf-8"),
        **{f".{name}": f"image/{name}" for name in ("png", "jpeg", "gif", "webp", "avif")},
        **{f".{name}": f"font/{name}" for name in ("woff", "woff2", "ttf", "otf")},
        **{f".{name}": f"application/{name}" for name in ("json", "wasm", "pdf")},
        **{f".{name}": f"audio/{name}" for name in ("ogg", "wav")},
        **{f".{name}": f"video/{name}" for name in ("mp4", "webm")},
        ".jpg": "image/jpeg",
        ".svg": "image/svg+xml",
        ".ico": "image/x-icon",
        ".mp3": "audio/mpeg",
        ".txt": "text/plain; charset=utf-8",
        ".webmanifest": "application/manifest+json",
    }
)


class File(NamedTuple):
    """One file, as it is served."""

    content_type: str
    etag: str
    body: bytes


class Release(NamedTuple):
    """The files of a folder at one time.

    Attributes:
        hash: of all their paths and contents.
        files: by their paths in a URL, without escapes.
        skipped: the paths that are not served.
    """

    hash: str
    files: dict[str, File]
    skipped: list[str]

    def find(self, path: str) -> File | None:
        """Returns the file for a request's path. A folder stands for its `index.html`."""
        return self.files.get(_composed(path + INDEX[1:] if path.endswith("/") else path))


class Folder:
    """The folder that the setting `www` names.

    Args:
        private: the node's own directories, which it must not contain.
    """

    def __init__(self, path: Path, private: Iterable[Path]) -> None:
        self._path = path
        self._private = [*private]

    def state(self) -> FilesState:
        """Returns a value that changes whenever a file is saved, added or removed, or the folder becomes unusable."""
        try:
            found = [(path, file.stat()) for path, file in self._scan()[0].items()]
        except (ConfigError, OSError) as error:
            return ((str(error), 0, 0, 0),)
        return tuple((path, each.st_mtime_ns, each.st_size, each.st_ino) for path, each in found)

    def read(self) -> Release:
        """Reads all files.

        Raises:
            ConfigError: the folder cannot be read, must not be served, or is too large.
        """
        files, room = {}, SIZE_BYTES_MAX
        try:
            served, skipped = self._scan()
            for path, file in served.items():
                with file.open("rb") as opened:
                    body = opened.read(room + 1)
                room -= len(body)
                if room < 0:
                    raise self._refusal(f"has more than {SIZE_BYTES_MAX >> 20} MiB; make its largest files smaller")
                files[path] = File(_TYPES[file.suffix.lower()], _hash(body), body)
        except OSError as error:
            raise ConfigError(f"www: cannot read {error.filename or self._path}: {error.strerror}") from None
        return Release(_hash(repr([(path, file.etag) for path, file in files.items()]).encode()), files, skipped)

    def _scan(self) -> tuple[dict[str, Path], list[str]]:
        """Returns the files to serve by their sorted paths, and the other paths."""
        root = self._path.resolve(strict=True)
        for private in self._private:
            if private.resolve().is_relative_to(root):
                raise self._refusal(f"contains the node's directory {private}; give the page a folder of its own")
        served: dict[str, Path] = {}
        skipped: list[str] = []
        count = 0
        for folder, folders, names in root.walk(on_error=_raise):
            if "crdtmesh.toml" in names:
                raise self._refusal("contains crdtmesh.toml; give the page a folder of its own, such as www")
            hidden = [name for name in folders if name.startswith(".")]
            folders[:] = [name for name in folders if name not in hidden]
            for name in (*names, *hidden):
                path = _composed(f"/{(folder / name).relative_to(root).as_posix()}")
                if path.isprintable() and not path.startswith(RESERVED) and _is_public(folder / name, root):
                    served[path] = folder / name
                else:
                    skipped.append(path)
            count += len(names) + len(folders)
            if len(served) > FILES_MAX or count > _NAMES_MAX:
                raise self._refusal(f"has more than {FILES_MAX} files; name the folder of the built page")
        if INDEX not in served:
            raise self._refusal("has no index.html; name the folder of the page")
        return dict(sorted(served.items())), sorted(skipped)

    def _refusal(self, problem: str) -> ConfigError:
        return ConfigError(f"www: {self._path} {problem}")


def _is_public(file: Path, root: Path) -> bool:
    """Whether a file may be served. For a link, that must also hold for its target."""
    target = file.resolve()
    if not target.is_relative_to(root) or not target.is_file():
        return False
    names = (file.name, *target.relative_to(root).parts)
    return not any(name.startswith(".") for name in names) and {file.suffix.lower(), target.suffix.lower()} <= {*_TYPES}


def _composed(path: str) -> str:
    """Normalizes to NFC, because macOS stores accented letters decomposed."""
    return unicodedata.normalize("NFC", path)


def _hash(data: bytes) -> str:
    return hashlib.sha256(data).hexdigest()[:16]


def _raise(error: OSError) -> None:
    raise error

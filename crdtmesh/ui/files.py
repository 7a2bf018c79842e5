"""Serves the static files of the web UI from this package. There is no build step, and no other server is used."""

import functools
import hashlib
import re
from pathlib import Path
from typing import Final

from crdtmesh.edge.http_api.request import Fields, Reply, Request
from crdtmesh.edge.http_api.routes import text

PATH: Final = "/mesh/ui/"

_FOLDER: Final = Path(__file__).parent / "page"
_TYPES: Final = {
    ".html": "text/html; charset=utf-8",
    ".css": "text/css; charset=utf-8",
    ".js": "text/javascript; charset=utf-8",
    ".svg": "image/svg+xml",
}
# Only our own scripts may run, whatever a displayed value contains, and framing is forbidden to prevent clickjacking.
_SAFE: Final[Fields] = (
    (
        "Content-Security-Policy",
        "; ".join(
            (
                "default-src 'none'",
                *(f"{kind}-src 'self'" for kind in ("script", "style", "img", "connect")),
                *(f"{what} 'none'" for what in ("base-uri", "form-action", "frame-ancestors")),
            )
        ),
    ),
    ("X-Content-Type-Options", "nosniff"),
    ("Referrer-Policy", "no-referrer"),
    # An upgraded node has different files under the same names. Revalidating costs only a 304 response.
    ("Cache-Control", "no-cache"),
)


async def serve(path: str, request: Request) -> Reply:
    """Serves a file of the web UI. The parent paths redirect to it."""
    if path == "/" and "text/html" not in request.headers.get("Accept", ""):
        return text(404, "Not found!")  # programs get the same response as from Spawn's proxy
    if not path.startswith(PATH):
        # The redirect from `/` is temporary, because a contract may later use that path.
        return Reply(302 if path == "/" else 308, (("Location", PATH),), b"")
    found = _files().get(path.removeprefix(PATH) or "index.html")
    if found is None:
        return text(404, "no such file")
    fields, body = found
    # A compressing proxy makes an ETag weak, so weak and strong tags are treated alike.
    known = re.findall(r'"[^"]*"|\*', request.headers.get("If-None-Match") or "")
    is_known = "*" in known or dict(fields)["ETag"] in known
    return Reply(304, fields, b"") if is_known else Reply(200, fields, body)


@functools.cache
def _files() -> dict[str, tuple[Fields, bytes]]:
    """Returns the headers and content of all files by name, about 100 kB in total."""
    found = {}
    for path in _FOLDER.rglob("*"):
        if path.suffix in _TYPES:
            body = path.read_bytes()
            tag = f'"{hashlib.sha256(body).hexdigest()[:16]}"'
            fields = (("Content-Type", _TYPES[path.suffix]), ("ETag", tag), *_SAFE)
            found[path.relative_to(_FOLDER).as_posix()] = fields, body
    return found

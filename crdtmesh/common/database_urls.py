"""URLs of database servers: `postgresql://USER@HOST:PORT/DATABASE?OPTION=VALUE`, or the same with `mariadb`.

No message of this module quotes the URL, because it may contain a password.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final, Literal
from urllib.parse import quote, unquote

DatabaseKind = Literal["postgresql", "mariadb"]

SCHEMES: Final[Mapping[str, DatabaseKind]] = {
    "postgresql": "postgresql",
    "postgres": "postgresql",
    "mariadb": "mariadb",
    "mysql": "mariadb",
}
DEFAULT_PORTS: Final[Mapping[DatabaseKind, int]] = {"postgresql": 5432, "mariadb": 3306}

SSL_MODES: Final = ("disable", "prefer", "require", "verify-ca", "verify-full")

_TLS_OPTIONS: Final = ("sslmode", "sslrootcert", "sslcert", "sslkey")
_OPTIONS: Final[Mapping[DatabaseKind, tuple[str, ...]]] = {
    "postgresql": (
        *_TLS_OPTIONS,
        "sslcrl",
        "host",
        "options",
        "connect_timeout",
        "channel_binding",
        "application_name",
    ),
    "mariadb": (*_TLS_OPTIONS, "unix_socket", "connect_timeout"),
}

# The credentials reach to the last `@`, because people paste passwords without percent-encoding them. JDBC's prefix and
# SQLAlchemy's driver name are accepted for the same reason.
_URL: Final = re.compile(
    r"(?:jdbc:)?(?P<scheme>[a-z]+)(?:\+\w+)?://(?:(?P<credentials>.*)@)?(?P<address>[^/?@]*)"
    r"(?:/(?P<database>[^/?@]*))?(?:\?(?P<query>[^@]*))?",
    re.IGNORECASE,
)
_ADDRESS: Final = re.compile(r"(?:\[(?P<v6>[0-9A-Fa-f:.]+)\]|(?P<host>[\w.-]*))(?::(?P<port>[0-9]{1,5}))?")
_EXAMPLE: Final = "for example postgresql://USER@HOST:5432/DATABASE or mariadb://USER@HOST:3306/DATABASE"


@dataclass(frozen=True, slots=True, kw_only=True)
class DatabaseUrl:
    """A database and how to connect to it. Neither `str` nor `repr` shows the password."""

    kind: DatabaseKind
    host: str
    port: int
    database: str
    user: str = ""
    password: str = field(default="", repr=False)
    options: Mapping[str, str] = field(default_factory=dict)

    @classmethod
    def parse(cls, text: str) -> DatabaseUrl:
        """Reads a URL.

        Raises:
            ValueError: the message says what is wrong.
        """
        url = _URL.fullmatch(text.strip())
        kind = None if url is None else SCHEMES.get(url["scheme"].lower())
        if url is None or kind is None:
            raise ValueError(f"expected sqlite or the URL of a database; {_EXAMPLE}")
        user, _, password = (url["credentials"] or "").partition(":")
        if re.search(r"/[^?]*\?\w+=", url["credentials"] or "") and not url["database"]:
            raise ValueError("an option of the URL contains @; write it as %40")
        address = _ADDRESS.fullmatch(url["address"])
        if address is None or not 0 < int(address["port"] or 1) <= 65_535:
            raise ValueError(f"expected one HOST or HOST:PORT in the URL; {_EXAMPLE}")
        if not url["database"]:
            raise ValueError(f"the URL names no database; {_EXAMPLE}")
        pairs = (option.partition("=") for option in (url["query"] or "").split("&") if option)
        options = {name: unquote(value) for name, _, value in pairs}
        user, password = options.pop("user", unquote(user)), options.pop("password", unquote(password))
        _check_options(kind, options)
        return cls(
            kind=kind,
            host=address["v6"] or address["host"],
            port=int(address["port"] or DEFAULT_PORTS[kind]),
            database=unquote(url["database"]),
            user=user,
            password=password,
            options=options,
        )

    def text(self, *, with_password: bool = False) -> str:
        """Returns the URL in its canonical form."""
        password = f":{quote(self.password, safe='')}" if with_password and self.password else ""
        credentials = f"{quote(self.user, safe='')}{password}@" if self.user or password else ""
        host = f"[{self.host}]" if ":" in self.host else self.host
        query = "&".join(f"{name}={quote(value)}" for name, value in self.options.items())
        return f"{self.kind}://{credentials}{host}:{self.port}/{quote(self.database, safe='')}{query and '?'}{query}"

    def __str__(self) -> str:
        """The URL without its password and options, for messages."""
        return self.text().partition("?")[0]


def _check_options(kind: DatabaseKind, options: Mapping[str, str]) -> None:
    if not options.keys() <= set(_OPTIONS[kind]):
        raise ValueError(f"the URL has an unknown option; {kind} takes {', '.join(_OPTIONS[kind])}")
    if options.get("sslmode", "prefer") not in SSL_MODES:
        raise ValueError(f"sslmode: expected one of {', '.join(SSL_MODES)}")
    if not re.fullmatch(r"[1-9][0-9]{0,3}", options.get("connect_timeout", "1")):
        raise ValueError("connect_timeout: expected 1 to 9999 seconds")

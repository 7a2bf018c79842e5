"""URLs of database servers: `postgresql://USER@HOST:PORT/DATABASE?OPTION=VALUE`, or the same with `mariadb`.

Several hosts are separated by commas, as in libpq.

No message of this module quotes the URL, because it may contain a password.
"""

import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final, Literal, NamedTuple
from urllib.parse import quote, unquote

from crdtmesh.common.database_options import SECRET_OPTIONS, mariadb_options, postgresql_options

DatabaseKind = Literal["postgresql", "mariadb"]

SCHEMES: Final[Mapping[str, DatabaseKind]] = {
    "postgresql": "postgresql",
    "postgres": "postgresql",
    "mariadb": "mariadb",
    "mysql": "mariadb",
}
DEFAULT_PORTS: Final[Mapping[DatabaseKind, int]] = {"postgresql": 5432, "mariadb": 3306}

# The credentials reach to the last `@`, because people paste passwords without percent-encoding them. JDBC's prefix and
# SQLAlchemy's driver name are accepted for the same reason.
_URL: Final = re.compile(
    r"(?:jdbc:)?(?P<scheme>[a-z]+)(?:\+\w+)?://(?:(?P<credentials>.*)@)?(?P<address>[^/?@]*)"
    r"(?:/(?P<database>[^/?@]*))?(?:\?(?P<query>[^@]*))?",
    re.IGNORECASE,
)
# A host that begins with %2F is the folder of PostgreSQL's Unix socket.
_ADDRESS: Final = re.compile(
    r"(?:\[(?P<v6>[0-9A-Fa-f:.]+)\]|(?P<host>%2[Ff][\w.%~-]*|[\w.-]*))(?::(?P<port>[0-9]{1,5}))?"
)
_EXAMPLE: Final = "for example postgresql://USER@HOST:5432/DATABASE or mariadb://USER@HOST:3306/DATABASE"


class ServerAddress(NamedTuple):
    """One of the hosts of a URL."""

    host: str
    port: int

    def __str__(self) -> str:
        """The address as it is written in a URL."""
        if self.host.startswith("/"):
            return f"{quote(self.host, safe='')}:{self.port}"
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"


@dataclass(frozen=True, slots=True, kw_only=True)
class DatabaseUrl:
    """A database and how to connect to it. Neither `str` nor `repr` shows the password.

    Attributes:
        fallbacks: the hosts after the first.
    """

    kind: DatabaseKind
    host: str
    port: int
    database: str
    user: str = ""
    password: str = field(default="", repr=False)
    options: Mapping[str, str] = field(default_factory=dict, repr=False)
    fallbacks: tuple[ServerAddress, ...] = ()

    @property
    def addresses(self) -> tuple[ServerAddress, ...]:
        """All hosts, in the order in which they are tried."""
        return ServerAddress(self.host, self.port), *self.fallbacks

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
        first, *fallbacks = _addresses(url["address"], kind)
        pairs = (option.partition("=") for option in (url["query"] or "").split("&") if option)
        options = {name: unquote(value) for name, _, value in pairs}
        user, password = options.pop("user", unquote(user)), options.pop("password", unquote(password))
        database = options.pop("dbname", unquote(url["database"] or ""))
        if not database and "service" not in options:
            raise ValueError(f"the URL names no database; {_EXAMPLE}")
        return cls(
            kind=kind,
            host=first.host,
            port=first.port,
            database=database,
            user=user,
            password=password,
            options=postgresql_options(options) if kind == "postgresql" else mariadb_options(options),
            fallbacks=tuple(fallbacks),
        )

    def text(self, *, with_password: bool = False) -> str:
        """Returns the URL in its canonical form."""
        password = f":{quote(self.password, safe='')}" if with_password and self.password else ""
        credentials = f"{quote(self.user, safe='')}{password}@" if self.user or password else ""
        hosts = ",".join(map(str, self.addresses))
        shown = [name for name in self.options if with_password or name not in SECRET_OPTIONS]
        query = "&".join(f"{name}={quote(self.options[name])}" for name in shown)
        return f"{self.kind}://{credentials}{hosts}/{quote(self.database, safe='')}{query and '?'}{query}"

    def __str__(self) -> str:
        """The URL without its password and options, for messages."""
        return self.text().partition("?")[0]


def _addresses(text: str, kind: DatabaseKind) -> list[ServerAddress]:
    addresses = []
    for part in text.split(","):
        found = _ADDRESS.fullmatch(part.strip())
        is_stray_comma = "," in text and not part.strip()
        if found is None or is_stray_comma or not 0 < int(found["port"] or 1) <= 65_535:
            raise ValueError(f"expected one HOST or HOST:PORT in the URL, or several with commas; {_EXAMPLE}")
        host = found["v6"] or unquote(found["host"])
        addresses.append(ServerAddress(host, int(found["port"] or DEFAULT_PORTS[kind])))
    return addresses

"""Spawn's `PROXY_DATABASE_*` variables as the settings of a store, with Spawn's defaults."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from crdtmesh.common.database_urls import DEFAULT_PORTS, SCHEMES, DatabaseUrl
from crdtmesh.errors import ConfigError

_PREFIX: Final = "PROXY_DATABASE_"


def store_settings(environment: Mapping[str, str]) -> dict[str, Any]:
    """Returns the settings that Spawn's variables select; none if they name no database.

    Raises:
        ConfigError: a variable can't be used.
    """
    given = {name.removeprefix(_PREFIX): value for name, value in environment.items() if name.startswith(_PREFIX)}
    given = {name: value for name, value in given.items() if value}
    port, type_name = given.get("PORT", ""), given.get("TYPE", "").lower()
    if type_name == "native" or not (type_name or "HOST" in given):
        return {}
    # Without a type, Spawn's database depends on how it was built. Here it can only be inferred from the port.
    kind = SCHEMES.get(type_name) or next((kind for kind, usual in DEFAULT_PORTS.items() if str(usual) == port), None)
    if kind is None or (type_name and type_name not in SCHEMES):
        raise ConfigError(f"{_PREFIX}TYPE: expected postgres, mariadb or native, got {type_name!r:.64}")
    if port and not (port.isascii() and port.isdigit() and 0 < int(port[:6]) <= 65_535):
        raise ConfigError(f"{_PREFIX}PORT: expected a port number, got {port!r:.64}")
    uses_tls, verifies = (given.get(name, "").lower() == "true" for name in ("SSL", "SSL_VERIFY"))
    url = DatabaseUrl(
        kind=kind,
        host=given.get("HOST", "127.0.0.1"),
        port=int(port or DEFAULT_PORTS[kind]),
        database=given.get("NAME", "eigr-functions-db"),
        user=given.get("USERNAME", "admin"),
        password=given.get("SECRET", "admin"),
        options={"sslmode": "verify-full" if verifies else "require"} if uses_tls else {},
    ).text(with_password=True)
    try:
        DatabaseUrl.parse(url)
    except ValueError:
        raise ConfigError(f"{_PREFIX}HOST: expected a host name or an address, without a port") from None
    # Spawn's operator gives all systems and applications one database, so each gets its own pool of stores.
    pool = ".".join(filter(None, (environment.get(name) for name in ("PROXY_ACTOR_SYSTEM_NAME", "PROXY_APP_NAME"))))
    return {"store": url, **({"store_pool": pool[:128]} if pool else {})}

"""The options in a database URL: libpq's for PostgreSQL, and for MariaDB also the spellings of MySQL's clients.

No message quotes an option, because a mistyped URL may have its password there.
"""

import difflib
import re
from collections.abc import Collection, Mapping
from typing import Final

SSL_MODES: Final = ("disable", "prefer", "require", "verify-ca", "verify-full")

SECRET_OPTIONS: Final = ("sslpassword", "oauth_client_secret", "scram_client_key", "scram_server_key")
"""Options that are hidden wherever the password is."""

_SHARED: Final = ("sslmode", "sslrootcert", "sslcert", "sslkey", "connect_timeout")

# The connection parameters of libpq 18, except `replication` and those that `DatabaseUrl` has fields for.
_LIBPQ: Final = (
    *_SHARED,
    *SECRET_OPTIONS,
    *("host", "hostaddr", "port", "service", "target_session_attrs", "load_balance_hosts"),
    *("options", "application_name", "fallback_application_name", "client_encoding"),
    *("keepalives", "keepalives_idle", "keepalives_interval", "keepalives_count", "tcp_user_timeout"),
    *("sslcrl", "sslcrldir", "sslsni", "sslnegotiation", "sslcompression", "sslcertmode", "sslkeylogfile"),
    *("ssl_min_protocol_version", "ssl_max_protocol_version", "min_protocol_version", "max_protocol_version"),
    *("passfile", "channel_binding", "requirepeer", "require_auth", "oauth_issuer", "oauth_client_id", "oauth_scope"),
    *("gssencmode", "krbsrvname", "gsslib", "gssdelegation"),
)

_MARIADB: Final = (*_SHARED, "unix_socket")

# By the name in lower case without `-` and `_`, so that `ssl-mode`, `ssl_mode` and `sslMode` are one option.
# `connectTimeout` is left out, because JDBC counts it in milliseconds.
_MYSQL_NAMES: Final = {
    "sslmode": "sslmode",
    "sslca": "sslrootcert",
    "sslcert": "sslcert",
    "sslkey": "sslkey",
    "socket": "unix_socket",
}
_MYSQL_SSL_MODES: Final = {
    "disabled": "disable",
    "preferred": "prefer",
    "required": "require",
    "trust": "require",
    "verify-identity": "verify-full",
}


def postgresql_options(given: Mapping[str, str]) -> dict[str, str]:
    """Returns the options to pass to libpq. Raises `ValueError` for an unknown option or a wrong value."""
    options = dict(given)
    options.pop("pgbouncer", None)  # providers add it for Prisma; the driver detects a pooler by itself
    if options.get("ssl") == "true":  # JDBC's spelling, which libpq accepts too
        del options["ssl"]
        options.setdefault("sslmode", "require")
    _check_names(options, _LIBPQ, "postgresql takes libpq's connection parameters")
    _check_values(options, (*SSL_MODES, "allow"))
    return options


def mariadb_options(given: Mapping[str, str]) -> dict[str, str]:
    """Returns the options under libpq's names. Raises `ValueError` for an unknown option or a wrong value."""
    options = {_MYSQL_NAMES.get(re.sub("[-_]", "", name.lower()), name): value for name, value in given.items()}
    if len(options) < len(given):
        raise ValueError("the URL has one option in two spellings; remove one of them")
    options.pop("charset", None)  # the store's tables and connections always use utf8mb4
    if "sslmode" in options:
        mode = options["sslmode"].lower().replace("_", "-")
        options["sslmode"] = _MYSQL_SSL_MODES.get(mode, mode)
    _check_names(options, _MARIADB, f"mariadb takes {', '.join(_MARIADB)}")
    _check_values(options, SSL_MODES)
    return options


def _check_names(options: Mapping[str, str], known: Collection[str], expected: str) -> None:
    for name in options:
        if name not in known:
            similar = difflib.get_close_matches(name[:64], known, n=1, cutoff=0.8)
            hint = f"; did you mean {similar[0]}?" if similar else ""
            raise ValueError(f"the URL has an unknown option; {expected}{hint}")


def _check_values(options: Mapping[str, str], ssl_modes: Collection[str]) -> None:
    if options.get("sslmode", "prefer") not in ssl_modes:
        raise ValueError(f"sslmode: expected one of {', '.join(ssl_modes)}")
    if not re.fullmatch(r"[1-9][0-9]{0,3}", options.get("connect_timeout", "1")):
        raise ValueError("connect_timeout: expected 1 to 9999 seconds")

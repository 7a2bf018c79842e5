"""Chooses the driver for a database URL. Each driver is an extra, so it is imported only when it is used."""

from crdtmesh.common.database_urls import DatabaseUrl
from crdtmesh.persistence.errors import StoreUnusable
from crdtmesh.persistence.sql.connection import Connection


def connect(url: DatabaseUrl, password: str) -> Connection:
    """Connects with the driver of the URL's dialect.

    Raises:
        StoreUnusable: the driver is not installed.
        StoreUnreachable: the connection failed, or the server is not supported, such as MySQL.
    """
    try:
        if url.kind == "postgresql":
            from crdtmesh.persistence.sql.postgresql import PostgresqlConnection as Driver
        else:
            from crdtmesh.persistence.sql.mariadb import MariadbConnection as Driver  # type: ignore[assignment]
    except ImportError as error:
        raise StoreUnusable(
            f"{url} needs a driver that is not installed ({error.name or 'libpq'}); "
            f"run: pip install 'crdtmesh[{url.kind}]'"
        ) from None
    return Driver(url, password)

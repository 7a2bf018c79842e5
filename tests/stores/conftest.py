"""One server of each kind for the whole session, and a new database for each test."""

import contextlib

import pytest

from tests.stores.nodes import Nodes
from tests.stores.servers import SERVERS
from tests.stores.stand import Stand


@pytest.fixture(scope="session")
def servers():
    """Returns the server of a kind, and starts it when it is first asked for."""
    started = {}
    with contextlib.ExitStack() as running:

        def server_of(kind):
            if kind not in started:
                try:
                    started[kind] = running.enter_context(SERVERS[kind]())
                except FileNotFoundError as error:
                    pytest.skip(str(error))
            return started[kind]

        yield server_of


@pytest.fixture(params=["postgresql", pytest.param("mariadb", marks=pytest.mark.long)])
def database(request, servers, tmp_path):
    """A `Stand` (a test store location) in each database server. The tests of `stand` cover MariaDB in CI."""
    with contextlib.closing(Stand(tmp_path / "data", servers(request.param))) as made:
        yield made


@pytest.fixture(params=["sqlite", *SERVERS])
def stand(request, servers, tmp_path):
    """A `Stand` (a test store location) for each of the three stores."""
    server = None if request.param == "sqlite" else servers(request.param)
    with contextlib.closing(Stand(tmp_path / "data", server)) as made:
        yield made


@pytest.fixture
def postgresql(servers, tmp_path):
    """A `Stand` in PostgreSQL alone."""
    with contextlib.closing(Stand(tmp_path / "data", servers("postgresql"))) as made:
        yield made


@pytest.fixture
async def nodes(tmp_path):
    async with Nodes(tmp_path) as made:
        yield made

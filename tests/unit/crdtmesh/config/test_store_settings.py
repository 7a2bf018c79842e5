"""The settings that select a store: URLs as people paste them, and Spawn's variables."""

import json

import pytest
from hypothesis import given
from hypothesis import strategies as st

from crdtmesh.common.database_urls import DatabaseUrl
from crdtmesh.config.sources import load
from crdtmesh.config.spawn_store import ignores_ssl_verify
from crdtmesh.errors import ConfigError

SPAWN = {"PROXY_DATABASE_TYPE": "mariadb", "PROXY_ACTOR_SYSTEM_NAME": "shops", "PROXY_APP_NAME": "till"}


@pytest.mark.parametrize(
    ("text", "canonical", "password"),
    [
        ("postgresql://mesh@db/mesh", "postgresql://mesh@db:5432/mesh", ""),
        (" Postgres://mesh:p%40ss@db:6432/mesh\n", "postgresql://mesh@db:6432/mesh", "p@ss"),
        ("postgresql+psycopg://mesh:a/b?c#d@e:f@db/mesh", "postgresql://mesh@db:5432/mesh", "a/b?c#d@e:f"),
        ("jdbc:mariadb://db/mesh?user=mesh&password=a+b", "mariadb://mesh@db:3306/mesh", "a+b"),
        (
            "mysql://me@corp:x@[::1]/my%20db?sslmode=require",
            "mariadb://me%40corp@[::1]:3306/my%20db?sslmode=require",
            "x",
        ),
        ("postgresql:///mesh?host=/run/postgresql", "postgresql://:5432/mesh?host=/run/postgresql", ""),
        ("postgresql://%2Frun%2fpostgresql/mesh", "postgresql://%2Frun%2Fpostgresql:5432/mesh", ""),
        ("postgresql://a, [::1]:6432/mesh?keepalives=0", "postgresql://a:5432,[::1]:6432/mesh?keepalives=0", ""),
        ("postgres://db?dbname=mesh&ssl=true&pgbouncer=true", "postgresql://db:5432/mesh?sslmode=require", ""),
        ("postgresql://?service=mesh", "postgresql://:5432/?service=mesh", ""),
        ("postgresql://db/mesh?sslpassword=hunter2", "postgresql://db:5432/mesh", ""),
        ("mysql://a,b/mesh?ssl-mode=REQUIRED&charset=utf8mb4", "mariadb://a:3306,b:3306/mesh?sslmode=require", ""),
        ("mysql://a/m?sslMode=VERIFY_IDENTITY&ssl_ca=c", "mariadb://a:3306/m?sslmode=verify-full&sslrootcert=c", ""),
    ],
)
def test_url_is_read_and_shown_without_its_password(text, canonical, password):
    config = load(flags={"store": text})
    assert (canonical, password) == (config.dump()["store"], config.database.password)
    assert config.database == DatabaseUrl.parse(config.database.text(with_password=True))
    assert not password or f":{password}" not in f"{config!r}{config.database!r}{json.dumps(config.dump())}"


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("", "expected sqlite or the URL"),
        ("redis://mesh:hunter2@db/0", "expected sqlite or the URL"),
        ("host=db password=hunter2", "expected sqlite or the URL"),
        ("postgresql://mesh:hunter2@db", "names no database"),
        ("postgresql://mesh:hunter2/mesh", "one HOST or HOST:PORT"),
        ("postgresql://mesh:hunter2@db:70000/mesh", "one HOST or HOST:PORT"),
        ("postgresql://mesh:hunter2@a,/mesh", "one HOST or HOST:PORT"),
        ("mariadb://db/mesh?pasword=hunter2", "unknown option; mariadb takes sslmode"),
        ("mariadb://db/mesh?password=hunter2@x", "write it as %40"),
        ("mariadb://db:3306/mesh?password=hunter2@x", "write it as %40"),
        ("postgresql://db/mesh?target_session_attr=hunter2", "did you mean target_session_attrs"),
        ("mariadb://db/mesh?ssl-mode=REQUIRED&sslmode=disable", "two spellings"),
        ("mariadb://db/mesh?sslmode=on", "sslmode: expected one of disable"),
        ("mariadb://db/mesh?connect_timeout=soon", "connect_timeout"),
    ],
)
def test_wrong_url_is_refused_without_quoting_it(text, message):
    with pytest.raises(ConfigError, match=message) as refused:
        load(flags={"store": text})
    assert "hunter2" not in str(refused.value)


@pytest.mark.slow
@given(
    st.lists(st.sampled_from([*"@:/?&=%#[], é\0", "db", "5", "%40", "%2F", "::1", "password", "sslmode", "require"]))
)
def test_any_text_is_refused_or_read_as_its_canonical_form_is(pieces):
    for text in ("mariadb://{}", "postgresql://{}@db/mesh", "postgresql://db/{}"):
        try:
            url = DatabaseUrl.parse(text.format("".join(pieces)))
        except ValueError:
            continue
        assert url == DatabaseUrl.parse(url.text(with_password=True))


def test_spawns_variables_select_a_database_with_spawns_defaults():
    config = load(environment=SPAWN)
    assert "mariadb://admin:admin@127.0.0.1:3306/eigr-functions-db" == config.store
    assert (True, "shops.till") == (config.store_claim, config.store_pool)


def test_spawns_secret_is_taken_as_it_is_and_tls_is_verified_if_asked():
    values = {"TYPE": "postgres", "SECRET": '"a b" #c', "SSL": "true", "SSL_VERIFY": "TRUE"}
    url = load(environment={f"PROXY_DATABASE_{name}": value for name, value in values.items()}).database
    assert (5432, '"a b" #c', {"sslmode": "verify-full"}) == (url.port, url.password, url.options)


@pytest.mark.parametrize(("verifies", "mode"), [("true", "verify-full"), ("false", "require")])
def test_spawns_variables_name_the_ca_of_the_database(verifies, mode):
    values = {"SSL": "true", "SSL_VERIFY": verifies, "SSL_CA": '"/etc/my db/ca&1.pem"'}
    url = load(environment=SPAWN | {f"PROXY_DATABASE_{name}": value for name, value in values.items()}).database

    assert {"sslmode": mode, "sslrootcert": "/etc/my db/ca&1.pem"} == url.options


def test_ca_without_tls_is_refused():
    with pytest.raises(ConfigError, match="PROXY_DATABASE_SSL_CA: a CA needs PROXY_DATABASE_SSL=true"):
        load(environment={**SPAWN, "PROXY_DATABASE_SSL_CA": "/ca.pem"})


@pytest.mark.parametrize(("ssl", "mode"), [("", "verify-full"), ("true", "verify-full"), ("false", "prefer")])
def test_verification_implies_tls_unless_that_is_turned_off(ssl, mode):
    variables = {**SPAWN, "PROXY_DATABASE_SSL_VERIFY": "true", "PROXY_DATABASE_SSL": ssl}

    assert {"sslmode": mode} == load(environment=variables).database.options
    assert (ssl == "false") == ignores_ssl_verify(variables)


def test_node_with_a_given_name_does_not_claim_a_store():
    assert not load(environment={**SPAWN, "CRDTMESH_NAME": "till-0"}).store_claim
    assert load(environment={**SPAWN, "CRDTMESH_NAME": "till-0", "CRDTMESH_STORE_CLAIM": "true"}).store_claim


@pytest.mark.parametrize("variables", [{"PROXY_DATABASE_TYPE": "native"}, {"CRDTMESH_STORE": "sqlite"}])
def test_sqlite_can_be_chosen_under_spawns_operator(variables):
    assert None is load(environment={**SPAWN, "PROXY_DATABASE_HOST": "db", **variables}).database


@pytest.mark.parametrize(("name", "value"), [("TYPE", "mssql"), ("PORT", "five"), ("HOST", "db/mesh")])
def test_wrong_variable_of_spawn_is_named(name, value):
    with pytest.raises(ConfigError, match=f"PROXY_DATABASE_{name}: expected"):
        load(environment={**SPAWN, f"PROXY_DATABASE_{name}": value})


def test_secrets_in_the_environment_are_in_no_setting():
    secrets = dict.fromkeys(("CRDTMESH_STORE_PASSWORD", "CRDTMESH_STORAGE_KEY", "SPAWN_STATESTORE_KEY"), "hunter2")
    assert load().dump() == load(environment=secrets).dump()

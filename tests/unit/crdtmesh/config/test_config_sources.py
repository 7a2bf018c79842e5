from pathlib import Path

import pytest

from crdtmesh.common.entry_keys import SystemPattern
from crdtmesh.config.settings import NodeConfig
from crdtmesh.config.sources import load, settings_of
from crdtmesh.errors import ConfigError


def test_flags_win_over_variables_and_variables_over_the_file(tmp_path: Path) -> None:
    file = tmp_path / "crdtmesh.toml"
    file.write_text('name = "from-file"\ncluster = "from-file"\nsystem = "from-file"\n')

    config = load(
        file=file,
        environment={"CRDTMESH_CLUSTER": "from-variable", "CRDTMESH_SYSTEM": "from-variable"},
        flags={"system": "from-flag", "name": None},
    )

    assert ("from-file", "from-variable", "from-flag") == (config.name, config.cluster, config.system)


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_file_saved_on_windows_gives_the_same_settings(tmp_path: Path, encoding: str) -> None:
    file = tmp_path / "crdtmesh.toml"
    file.write_bytes('# Küche\r\nsystem = "shops"\r\n'.encode(encoding))

    assert "shops" == load(file=file).system


def test_a_file_in_another_encoding_is_refused_with_the_line(tmp_path: Path) -> None:
    file = tmp_path / "crdtmesh.toml"
    file.write_bytes('\nsystem = "Küche"\n'.encode("cp1252"))

    with pytest.raises(ConfigError, match="line 2: byte 0xfc is no UTF-8"):
        load(file=file)


def test_an_invisible_character_from_a_web_page_is_named(tmp_path: Path) -> None:
    file = tmp_path / "crdtmesh.toml"
    file.write_text('# shops\nname\u00a0= "hall"\n')

    with pytest.raises(ConfigError, match=r"line 2, column 5\); line 2 has the invisible character U\+00A0"):
        load(file=file)


@pytest.mark.parametrize("saved", ['"{}"', "'{}'", "{}\r", " {} ", '"{}" # the hall\'s', "'{}'\t# 'hall'"])
def test_variable_from_a_saved_file_is_read_as_a_shell_would(saved: str) -> None:
    given = {"CRDTMESH_NAME": "hall", "CRDTMESH_DATA_DIR": "/srv/mesh", "CRDTMESH_VOTES": "false"}

    config = load(environment={name: saved.format(value) for name, value in given.items()})

    assert ("hall", Path("/srv/mesh"), False) == (config.name, config.data_dir, config.votes)


def test_plausible_literal_value_is_left_unchanged(tmp_path: Path) -> None:
    folder = tmp_path / "hall "
    folder.mkdir()
    given = {"CRDTMESH_GOSSIP_LABEL": '"hall"', "CRDTMESH_DATA_DIR": str(folder), "CRDTMESH_IDENTITY_DIR": '"/srv" '}

    config = load(environment=given)

    assert ('"hall"', folder, Path("/srv")) == (config.gossip_label, config.data_dir, config.identity_dir)


def test_comment_after_a_path_is_ignored(tmp_path: Path) -> None:
    folder = tmp_path / "room #5"
    given = {"CRDTMESH_DATA_DIR": f"{folder} # of the hall", "CRDTMESH_IDENTITY_DIR": f"'{folder}'"}

    assert tmp_path / "room" == load(environment=given).data_dir
    assert folder == load(environment=given).identity_dir
    folder.mkdir()
    assert folder == load(environment={"CRDTMESH_DATA_DIR": str(folder)}).data_dir


def test_a_user_without_a_home_directory_is_told_what_to_set(monkeypatch: pytest.MonkeyPatch) -> None:
    def no_home() -> Path:
        raise RuntimeError("Could not determine home directory.")

    monkeypatch.setattr(Path, "home", no_home)
    monkeypatch.delenv("XDG_DATA_HOME", raising=False)
    monkeypatch.delenv("XDG_CONFIG_HOME", raising=False)

    with pytest.raises(ConfigError, match="no home directory; name a folder by --data-dir"):
        _ = NodeConfig().data_path
    with pytest.raises(ConfigError, match="no home directory; name a folder by --identity-dir"):
        _ = NodeConfig().identity
    with pytest.raises(ConfigError, match="data_dir '~nobody-here/data'"):
        load(flags={}, environment={"CRDTMESH_DATA_DIR": "~nobody-here/data"})


def test_relative_user_folder_applies_only_if_it_was_used_before(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("HOME", "/home/ann")
    monkeypatch.setenv("XDG_DATA_HOME", "data")
    (tmp_path / "data/crdtmesh/old").mkdir(parents=True)

    assert Path("/home/ann/.local/share/crdtmesh/new") == NodeConfig(name="new").data_path
    assert Path("data/crdtmesh/old") == NodeConfig(name="old").data_path


def test_spawn_variables_are_understood_and_ours_win() -> None:
    config = load(
        environment={"PROXY_GRPC_PORT": "1234", "PROXY_ACTOR_SYSTEM_NAME": "shop", "CRDTMESH_GRPC_PORT": "4321"}
    )

    assert (4321, "shop") == (config.grpc_port, config.system)


def test_spawn_proxy_variables_are_accepted() -> None:
    config = load(
        environment={
            "PROXY_HTTP_PORT": "9002",
            "PROXY_UDS_ENABLED": "true",
            "PROXY_UDS_ADDRESS": "/shared/spawn.sock",
            "USER_FUNCTION_HOST": "app",
            "USER_FUNCTION_PORT": "8091",
            "PROXY_DATABASE_TYPE": "postgres",
        }
    )

    assert (9002, Path("/shared/spawn.sock")) == (config.http_port, config.http_socket_path)
    assert ("app", 8091) == (config.user_function_host, config.user_function_port)


@pytest.mark.parametrize(
    ("spawn", "ours"), [("DEBUG", "debug"), ("warn", "warning"), ("Notice", "info"), ("critical", "error")]
)
def test_log_levels_of_spawn_are_understood(spawn: str, ours: str) -> None:
    assert ours == load(environment={"SPAWN_PROXY_LOGGER_LEVEL": spawn}).log_level


@pytest.mark.parametrize(
    ("environment", "socket"),
    [
        ({"PROXY_UDS_ENABLED": "true"}, Path("/var/run/spawn.sock")),
        ({"PROXY_UDS_ENABLED": "false", "PROXY_UDS_ADDRESS": "/shared/spawn.sock"}, None),
        ({"PROXY_UDS_ADDRESS": "/shared/spawn.sock"}, None),
    ],
)
def test_spawn_socket_is_used_when_it_is_enabled(environment: dict[str, str], socket: Path | None) -> None:
    assert socket == load(environment=environment).http_socket


def test_spawn_local_address_means_loopback() -> None:
    assert "127.0.0.1" == load(environment={"USER_FUNCTION_HOST": "0.0.0.0"}).user_function_host


@pytest.mark.parametrize(
    ("environment", "hint"),
    [({"CRDTMESH_GRPC_PROT": "1"}, "CRDTMESH_GRPC_PORT"), ({"CRDTMESH_NAMES": "a"}, "CRDTMESH_NAME")],
)
def test_an_unknown_variable_names_the_nearest(environment: dict[str, str], hint: str) -> None:
    with pytest.raises(ConfigError, match=f"did you mean '{hint}'"):
        load(environment=environment)


def test_an_unknown_key_in_the_file_names_the_nearest(tmp_path: Path) -> None:
    file = tmp_path / "crdtmesh.toml"
    file.write_text("gossip_prot = 7946\n")

    with pytest.raises(ConfigError, match="did you mean 'gossip_port'"):
        load(file=file)


@pytest.mark.parametrize(
    ("text", "told"),
    [("peers = []", "known: activations_max, "), ("[server]\nname = 'a'", "unknown section 'server'")],
)
def test_unrelated_variable_is_not_reported_as_a_typo(tmp_path: Path, text: str, told: str) -> None:
    file = tmp_path / "crdtmesh.toml"
    file.write_text(text)

    with pytest.raises(ConfigError, match=told):  # and not "did you mean 'insecure'"
        load(file=file)


def test_a_missing_file_is_an_error(tmp_path: Path) -> None:
    with pytest.raises(ConfigError, match="does not exist"):
        load(file=tmp_path / "absent.toml")


@pytest.mark.parametrize(
    "variable", ["CRDTMESH_GRPC_PORT", "CRDTMESH_INSECURE", "CRDTMESH_DISCOVERY", "CRDTMESH_LOG_LEVEL"]
)
def test_a_variable_of_the_wrong_type_says_what_is_expected(variable: str) -> None:
    with pytest.raises(ConfigError, match=f"{variable}.*expected"):
        load(environment={variable: "perhaps"})


def test_words_are_read_whatever_their_case() -> None:
    given = {"LOG_LEVEL": "WARN", "DISCOVERY": "None", "VOTES": "off", "INSECURE": "On", "API_AUTH": "Certificate"}

    config = load(environment={f"CRDTMESH_{name}": value for name, value in given.items()})

    assert ("warning", "none", False) == (config.log_level, config.discovery, config.votes)
    assert (True, "certificate") == (config.insecure, config.api_auth)


def test_a_ttl_may_be_a_bare_number_of_seconds(tmp_path: Path) -> None:
    file = tmp_path / "crdtmesh.toml"
    file.write_text('[ttl]\n"session/*" = 1800\n')

    assert (("session/*", 1_800_000),) == load(file=file).ttl_rules


def test_ttls_come_as_a_table_in_their_order_or_as_pairs(tmp_path: Path) -> None:
    file = tmp_path / "crdtmesh.toml"
    file.write_text('[ttl]\n"session/*" = "30m"\n"a=b" = "1s"\n')

    assert (("session/*", 1_800_000), ("a=b", 1_000)) == load(file=file).ttl_rules
    assert (("x", 5_000), ("y", 1_000)) == load(environment={"CRDTMESH_TTL": "x=5s, y=1s"}).ttl_rules


def test_rules_name_a_system_by_a_table_or_after_their_value(tmp_path: Path) -> None:
    file = tmp_path / "crdtmesh.toml"
    file.write_text('[ttl]\n"a@b" = 5\n[ttl.session]\n"*" = "30m"\n[durability."my cache"]\n"x=*" = "none"\n')

    config = load(file=file)

    assert (("a@b", 5_000), (SystemPattern("session", "*"), 1_800_000)) == config.ttl_rules
    assert ((SystemPattern("my cache", "x=*"), -1),) == config.durability_rules
    assert config.ttl_rules == load(environment={"CRDTMESH_TTL": "a@b=5, * = 30m @ session"}).ttl_rules


@pytest.mark.parametrize(
    "text", ['ttl = ["*=30m@"]', '[ttl.a.b]\n"*" = 5', '[ttl."a=1s"]\n"*" = 5', '[types.shop]\n"*" = "ORSet"']
)
def test_rule_with_a_malformed_system_is_refused(tmp_path: Path, text: str) -> None:
    file = tmp_path / "crdtmesh.toml"
    file.write_text(text)

    with pytest.raises(ConfigError, match=r"ttl|types"):
        load(file=file)


def test_durability_modes_come_as_a_table_in_their_order(tmp_path: Path) -> None:
    file = tmp_path / "crdtmesh.toml"
    file.write_text('[durability]\n"cache/*" = "none"\n"*" = "interval(50)"\n')

    assert (("cache/*", -1), ("*", 50)) == load(file=file).durability_rules


def test_types_of_actors_come_as_a_table_or_as_rules_and_unknown_ones_are_refused(tmp_path: Path) -> None:
    file = tmp_path / "crdtmesh.toml"
    file.write_text('[types]\n"stock-*" = "PNCounter"\n"shop/list" = "ORSet"\n')
    assert (("stock-*", "PNCounter"), ("shop/list", "ORSet")) == load(file=file).type_rules
    assert (("a", "GSet"),) == load(environment={"CRDTMESH_TYPES": "a=GSet"}).type_rules
    with pytest.raises(ConfigError, match=r"types: .*expected one of .*PNCounter.*got 'PNCounte'"):
        NodeConfig(types=("stock=PNCounte",))


def test_pods_of_spawns_operator_find_each_other_by_its_variables() -> None:
    given = {
        "PROXY_ACTOR_SYSTEM_NAME": "shop",
        "PROXY_CLUSTER_STRATEGY": "kubernetes-dns",
        "PROXY_HEADLESS_SERVICE": "system-shop",
        "PROXY_HTTP_PORT": "9001",
        "PROXY_UDS_ENABLED": "false",
        "PROXY_UDS_ADDRESS": "/var/run/spawn.sock",
        "USER_FUNCTION_HOST": "0.0.0.0",
        "USER_FUNCTION_PORT": "8090",
        "SPAWN_PROXY_LOGGER_LEVEL": "info",
    }
    config = load(environment=given)

    assert ("shop", "dns", ("system-shop:7946",)) == (config.system, config.discovery, config.join)
    assert "dns" == load(environment={**given, "PROXY_CLUSTER_STRATEGY": "quic_dist"}).discovery
    alone = load(environment={**given, "PROXY_CLUSTER_STRATEGY": "gossip"})
    assert ("mdns", ()) == (alone.discovery, alone.join)


def test_spawn_contract_folder_is_used_once_it_has_a_contract(tmp_path: Path) -> None:
    given = {"PROXY_GRPC_INCLUDE_PROTOS_PATH": str(tmp_path)}
    assert load(environment=given).protos is None
    (tmp_path / "shop.proto").touch()
    assert tmp_path == load(environment=given).protos


def test_a_program_names_settings_by_plain_values(tmp_path: Path) -> None:
    given = {"identity_dir": str(tmp_path), "data_dir": tmp_path, "join": "192.168.1.10:7946", "http_port": None}

    config = NodeConfig(**settings_of(given, "embedded"))

    assert (tmp_path, tmp_path, ("192.168.1.10:7946",)) == (config.identity.path, config.data_dir, config.join)
    with pytest.raises(ConfigError, match="embedded: unknown key 'datadir'; did you mean 'data_dir'"):
        settings_of({"datadir": "x"}, "embedded")
    with pytest.raises(ConfigError, match="embedded: grpc_port can't be 'http'; expected a port number"):
        settings_of({"grpc_port": "http"}, "embedded")

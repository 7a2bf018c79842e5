"""The setting `remote`."""

from pathlib import Path

import pytest

from crdtmesh.config.remotes import nats_advice
from crdtmesh.config.sources import load, restored
from crdtmesh.errors import ConfigError

WANTED = {"office": ["tls:a:1", "tls:[fd00::1]:2"]}


@pytest.mark.parametrize(
    "text",
    [
        'remote = ["office=tls:a:1", "office = tls:[fd00::1]:2"]',
        'remote = "office=tls:a:1, tls:[fd00::1]:2,"',
        '[remote]\noffice = ["tls:a:1", "tls:[fd00::1]:2"]',
    ],
)
def test_list_text_and_table_give_the_same_addresses(tmp_path: Path, text: str) -> None:
    (tmp_path / "crdtmesh.toml").write_text(text)

    config = load(file=tmp_path / "crdtmesh.toml")

    assert config.remote_systems == WANTED
    assert restored(config.dump()).remote_systems == WANTED


@pytest.mark.parametrize(
    ("value", "cause"),
    [
        ("tls:a:1", "expected SYSTEM=ADDRESS"),
        ("../office=tls:a:1", "expected SYSTEM=ADDRESS"),
        ("office=tls:a", "expected tls:HOST:PORT"),
        ("office=https://a:1", "expected tls:HOST:PORT"),
        ("office=a:1", "would not be encrypted"),
        ("default=tls:a:1", "both local and remote"),
    ],
)
def test_unusable_value_is_refused_with_its_cause(value: str, cause: str) -> None:
    with pytest.raises(ConfigError, match=cause):
        load(environment={"CRDTMESH_REMOTE": value})


def test_spawns_nats_switch_names_the_setting_until_that_is_set() -> None:
    environment = {"SPAWN_USE_INTERNAL_NATS": '"True"', "SPAWN_PUBSUB_ADAPTER": "native"}

    assert "CRDTMESH_REMOTE" in nats_advice(environment, has_remotes=False)["SPAWN_USE_INTERNAL_NATS"]
    assert {} == nats_advice(environment, has_remotes=True)

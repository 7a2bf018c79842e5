"""The setting `host_command`."""

import pytest

from crdtmesh.config.sources import load, restored
from crdtmesh.errors import ConfigError


@pytest.mark.parametrize(
    ("text", "commands"),
    [
        ("go run -tags a,b .", ("go run -tags a,b .",)),
        ('"npm start"\r', ("npm start",)),
        ("go run .\r\n\r\nnpm start\n", ("go run .", "npm start")),
        ('"/my app/host" --name "a b"', ('"/my app/host" --name "a b"',)),
    ],
)
def test_variable_has_one_command_on_each_line(text, commands):
    config = load(environment={"CRDTMESH_HOST_COMMAND": text})
    assert commands == config.host_command
    assert commands == restored(config.dump()).host_command


def test_blank_command_is_refused():
    with pytest.raises(ConfigError, match="host_command: expected a command"):
        load(flags={"host_command": (" ",)})

"""Commands refuse to guess a time zone or a selection, because a wrong guess would succeed."""

import itertools
import time
from importlib import resources
from unittest.mock import AsyncMock

import pytest
import tzlocal
from click.testing import CliRunner

from crdtmesh.cli.actors.schedules import own_zone
from crdtmesh.cli.main import cli
from crdtmesh.cli.support import client as support
from crdtmesh.errors import ConfigError

KATHMANDU = resources.files("tzdata") / "zoneinfo" / "Asia" / "Kathmandu"


@pytest.fixture
def set_clock():
    """Sets `TZ`, for the C library too."""
    with pytest.MonkeyPatch.context() as patch:

        def change(value):
            patch.setenv("TZ", value)
            patch.setattr(tzlocal.unix, "_cache_tz_name", None)
            time.tzset()

        yield change
    time.tzset()


@pytest.mark.parametrize(("value", "zone"), [("UTC", "UTC"), (f":{KATHMANDU}", "Asia/Kathmandu")], ids=["name", "path"])
def test_schedule_gets_the_zone_of_the_machine(set_clock, value, zone):
    set_clock(value)

    assert zone == own_zone()


@pytest.mark.parametrize("value", ["XYZ-5:17", "GMT0BST,M3.5.0,M10.5.0", "AAA0BBB-2,M10.1.0,M3.1.0"])
@pytest.mark.parametrize("configured", ["UTC", "Nowhere/City", None])
def test_zone_that_the_clock_does_not_follow_is_refused(set_clock, monkeypatch, value, configured):
    set_clock(value)
    monkeypatch.setattr(tzlocal, "get_localzone_name", lambda: configured)

    with pytest.raises(ConfigError, match="--zone"):
        own_zone()


@pytest.mark.parametrize("verb", ["list", "retry", "drop", "pause"])
@pytest.mark.parametrize("option", ["--system", "--actor", "--parent", "--action"])
def test_empty_selector_of_calls_is_refused(monkeypatch, verb, option):
    async def call(function, _address, _timeout_s, output, arguments):
        await function(AsyncMock(), output=output, **arguments)

    monkeypatch.setattr(support, "_call", call)
    selectors = {"--system": "shop", "--actor": "mail", option: ""}

    result = CliRunner().invoke(cli, ["calls", verb, *itertools.chain(*selectors.items()), "--endpoint", "unused:1"])

    assert 2 == result.exit_code
    assert f"{option} is empty" in result.stderr

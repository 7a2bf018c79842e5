"""Commands with arguments as people and scripts really give them, against a mock client."""

import asyncio
import json
import shlex
import signal
from types import SimpleNamespace
from unittest.mock import AsyncMock, MagicMock

import pytest
from click.testing import CliRunner

from crdtmesh.cli.main import cli
from crdtmesh.cli.state import sql
from crdtmesh.cli.state.state import batch_text
from crdtmesh.cli.support.values import typed
from crdtmesh.errors import ConfigError, StartError


@pytest.fixture
def client(monkeypatch):
    mock = AsyncMock()
    mock.__aexit__.return_value = False
    monkeypatch.setattr("crdtmesh.cli.support.client._wait_for_node", AsyncMock())
    monkeypatch.setattr("crdtmesh.sdk.client.client.Client", lambda *_, **__: mock)
    return mock


def run(line):
    return CliRunner().invoke(cli, shlex.split(line))


@pytest.mark.parametrize("line", ["actors rebuild '' --force", "once '' -- true", "keys generate --storage ''"])
def test_unset_variable_in_place_of_a_name_is_refused(client, line):
    ran = run(line)

    assert (2, []) == (ran.exit_code, client.method_calls)
    assert "is a variable not set?" in ran.stderr


@pytest.mark.parametrize("text", ["12e4567", '{"id": -12e4567}'])
def test_number_out_of_range_does_not_become_infinity(text):
    with pytest.raises(ConfigError, match="12e4567 is too large"):
        typed(text)


def test_text_that_begins_like_a_number_out_of_range_stays_text():
    assert "12e4567f" == typed("12e4567f")


def test_batch_that_is_too_long_for_a_file_name_is_read():
    text = f'[["{"語" * 90}", "ORSet", "add", 1]]'

    assert text == batch_text(text)


def test_query_may_begin_with_a_comment():
    parsed = sql.command.make_context("sql", ["shop/", "-- totals\r\nselect 1", "--format", "csv"]).params

    assert ("-- totals\r\nselect 1", "csv") == (parsed["query"].strip(), parsed["output"])


def test_system_may_end_with_a_slash(client):
    client.state.update_together.return_value = True, [1]

    assert 0 == run("calls cancel shop/ reminder").exit_code
    assert 0 == run("""state batch --system shop/ '[["a", "GCounter", "increment", 1]]'""").exit_code
    assert "shop" == client.cancel_call.call_args.args[0] == client.state.update_together.call_args.args[0]


def test_repeated_id_is_dropped_once(client):
    client.drop_calls.side_effect = lambda *ids: [each not in ids[:at] for at, each in enumerate(ids)]
    ran = run("calls drop a b a --format json")

    assert (0, {"dropped": ["a", "b"]}) == (ran.exit_code, json.loads(ran.stdout))


def test_truncated_list_of_calls_says_so_in_json(client, monkeypatch):
    monkeypatch.setattr("crdtmesh.cli.actors.calls.durable_calls_of", AsyncMock(return_value=([], 5, None)))

    assert json.loads(run("calls --format json").stdout)["has_more"]


def test_lock_accepts_a_wait_of_zero_with_a_unit(client, monkeypatch):
    client.lock = MagicMock()
    monkeypatch.setattr("crdtmesh.cli.state.lock._run", AsyncMock(return_value=0))

    assert 0 == run("lock shop/till --wait 0s -- true").exit_code
    assert 0 == client.lock.call_args.kwargs["wait"]


def test_suggested_command_names_only_its_own_claim(client):
    client.timeout = 3
    client.state.compare_and_set.return_value = SimpleNamespace(applied=False, value={"by": "till"})
    suggested = run("once 'shop/day 1;x' --retry -- true").stderr.partition("never ends: ")[2]

    assert ["crdtmesh", "state", "delete", "shop/once/day 1;x"] == shlex.split(suggested)


def test_output_of_the_module_stays_out_of_generated_types(tmp_path, monkeypatch):
    source = "from crdtmesh.sdk import System\nprint('loading')\nsystem = System('shop')\n"
    (tmp_path / "printing_shop.py").write_text(source)
    monkeypatch.syspath_prepend(tmp_path)
    ran = run("types printing_shop")

    assert (0, "//", "loading\n") == (ran.exit_code, ran.stdout[:2], ran.stderr)


def test_failed_start_of_the_demo_is_reported_in_json(tmp_path, monkeypatch):
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    monkeypatch.setattr("crdtmesh.cli.node.demo.run", AsyncMock(side_effect=StartError("no\nports")))
    ran = run("demo --format json")

    assert (1, {"error": "no\nports"}) == (ran.exit_code, json.loads(ran.stderr.splitlines()[0]))


def test_terminated_demo_removes_its_folder(tmp_path, monkeypatch):
    async def terminated(*_, **__):
        signal.raise_signal(signal.SIGTERM)
        await asyncio.sleep(60)

    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    monkeypatch.setattr("crdtmesh.cli.node.demo.run", terminated)

    assert (128 + signal.SIGTERM, []) == (run("demo").exit_code, list(tmp_path.iterdir()))

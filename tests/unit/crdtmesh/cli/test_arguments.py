"""How the commands read their arguments and show their results, without a node."""

import asyncio
import errno
import json
import os
import socket
import subprocess
import sys
from pathlib import Path

import click
import pytest
from click.testing import CliRunner

from crdtmesh.cli.actors.calls import _in_batches
from crdtmesh.cli.actors.invoke import _send
from crdtmesh.cli.main import cli
from crdtmesh.cli.overview import COMMANDS
from crdtmesh.cli.state.explain import minus
from crdtmesh.cli.state.state import batch_text
from crdtmesh.cli.support.client import (
    JsonCommand,
    fail,
    other_system,
    parse_json,
    read_input,
    seconds,
    split_name,
    split_prefix,
)
from crdtmesh.cli.support.padded_columns import echo_table
from crdtmesh.config.sources import own_endpoint
from crdtmesh.edge.grpc_api.durable.durable_calls import IDS_MAX
from crdtmesh.errors import ConfigError
from crdtmesh.sdk import Client
from crdtmesh.sdk.errors import NotConnected
from crdtmesh.sdk.transport.connection import open_channel


@click.command(cls=JsonCommand)
@click.argument("value")
@click.option("--timeout", type=float, default=1.0)
def _echo(value: str, timeout: float) -> None:
    click.echo(json.dumps([parse_json(value), timeout]))


@pytest.mark.parametrize("value", ["-5", "-0.5", "-1e3", "5", "true", "[-1]"])
def test_json_is_an_argument_also_when_it_is_negative(value: str) -> None:
    ran = CliRunner().invoke(_echo, [value, "--timeout", "2"])

    assert [json.loads(value), 2.0] == json.loads(ran.output)


@pytest.mark.parametrize("line", ["--id -5 -7", "--id=-5 -7", "--id -5 --follow -7", "-7 --id -5", "--id -5 -- -7"])
def test_negative_value_of_an_option_is_unchanged(line: str) -> None:
    options = [click.Option(["--id"]), click.Option(["--follow"], is_flag=True)]
    command = JsonCommand("submit", params=[*options, click.Argument(["value"])])
    parsed = command.make_context("submit", line.split()).params

    assert ("-5", -7) == (parsed["id"], parse_json(parsed["value"]))


def test_an_unknown_option_beside_json_names_the_nearest() -> None:
    ran = CliRunner().invoke(_echo, ["5", "--timeuot", "2"])

    assert 2 == ran.exit_code
    assert "--timeout" in ran.output


@pytest.mark.parametrize(
    ("bind", "expected"),
    [("127.0.0.2", "127.0.0.2:9980"), ("::1", "[::1]:9980"), ("192.0.2.1", "unix:/run/mesh.sock")],
)
def test_configured_local_node_is_asked_at_its_tokenless_endpoint(
    bind: str, expected: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("CRDTMESH_API_BIND", bind)
    monkeypatch.setenv("CRDTMESH_SOCKET", "/run/mesh.sock")

    assert expected == own_endpoint()


def test_an_instance_is_spawned_by_its_name_without_the_system() -> None:
    ran = CliRunner().invoke(cli, ["actors", "spawn", "shop/cart", "shop/joe"])

    assert 2 == ran.exit_code
    assert "'shop/joe' has a slash" in ran.output


def test_unquoted_text_gets_a_hint() -> None:
    with pytest.raises(ConfigError, match="""a text is written '"milk"'"""):
        parse_json("milk")


@pytest.mark.parametrize("text", ["{amount: 3}", "{'amount': 3}"])
def test_object_without_double_quotes_gets_a_hint(text: str) -> None:
    with pytest.raises(ConfigError, match="its keys need double quotes"):
        parse_json(text)


@pytest.mark.parametrize(("text", "expected"), [("0.0005", 0.0005), ("1e3", 1_000), ("500ms", 0.5), ("2m", 120)])
def test_timeout_takes_seconds_or_a_duration(text: str, expected: float) -> None:
    command = cli.get_command(click.Context(cli), "job")
    assert expected == command.make_context("job", ["id", "--timeout", text]).params["timeout_s"]


def test_an_error_in_long_json_names_its_place() -> None:
    text = json.dumps([["key", "ORSet", "add", number] for number in range(100)], indent=1).replace("50", "5O")

    with pytest.raises(ConfigError, match=r"line 306, column 4, at .*5O.*Expecting ',' delimiter"):
        parse_json(text)


def test_json_from_a_file_of_windows_is_read() -> None:
    assert {"Küche": 1} == parse_json('\ufeff{"Küche": 1}\r\n')


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_standard_input_is_read_as_editors_save_it(encoding: str) -> None:
    @click.command()
    def show() -> None:
        click.echo(read_input())

    assert '["Küche"]\n\n' == CliRunner().invoke(show, input='["Küche"]\r\n'.encode(encoding)).output


@pytest.mark.parametrize("encoding", ["utf-8", "utf-16"])
def test_first_line_includes_what_was_pasted_after_it(encoding: str, monkeypatch: pytest.MonkeyPatch) -> None:
    reader, writer = os.pipe()
    os.write(writer, "crdtmesh-join\r\n-1\r\n".encode(encoding))
    with open(reader, encoding="utf-8") as pasted:
        monkeypatch.setattr("sys.stdin", pasted)

        assert "crdtmesh-join\n-1\n" == read_input(first_line=True)  # returns without waiting for the end of input

    os.close(writer)


def test_closed_standard_input_is_reported(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("sys.stdin", None)
    with pytest.raises(ConfigError, match="it is closed"):
        read_input()


def test_a_name_without_a_system_belongs_to_the_configured_one(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("CRDTMESH_SYSTEM", "shops")

    assert ("shops", "milk") == split_name("milk")
    assert ("home", "milk") == split_name("home/milk")
    assert ("home", "a/b") == split_name("home/a/b")


def test_missing_system_gets_a_hint_where_to_put_it() -> None:
    assert "; in another system it is SYSTEM/milk" == other_system("milk")
    assert "" == other_system("home/milk")


@pytest.mark.parametrize("is_named", [True, False])
def test_clients_read_the_same_file_as_the_node(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, is_named: bool
) -> None:
    file = tmp_path / ("other.toml" if is_named else "crdtmesh.toml")
    file.write_text('system = "shops"\n')
    monkeypatch.chdir(tmp_path)
    if is_named:
        monkeypatch.setenv("CRDTMESH_CONFIG", str(file))

    assert ("shops", "milk") == split_name("milk")


@pytest.mark.parametrize("name", ["/milk", "home/", "/"])
def test_incomplete_name_is_refused(name: str) -> None:
    with pytest.raises(ConfigError, match="SYSTEM/NAME"):
        split_name(name)


def test_a_table_is_padded_and_has_no_trailing_space(capsys: pytest.CaptureFixture[str]) -> None:
    echo_table(("NAME", "STATE"), [("a", "alive"), ("long-name", "")])

    assert "NAME       STATE\na          alive\nlong-name\n" == capsys.readouterr().out


def test_columns_stay_straight_whatever_the_letters(capsys: pytest.CaptureFixture[str]) -> None:
    echo_table(("KEY", "N"), [("東京", "1"), ("cafe\u0301", "2"), ("👩\u200d👩\u200d👧👍🏽", "3")])

    assert "KEY   N\n東京  1\ncafe\u0301  2\n👩\u200d👩\u200d👧👍🏽  3\n" == capsys.readouterr().out


def test_control_characters_are_escaped_in_a_table(capsys: pytest.CaptureFixture[str]) -> None:
    echo_table(("KEY",), [("shop/cart\x1fmary",), ("\x1b[2Jmüsli",)])

    assert "KEY\nshop/cart\\x1fmary\n\\x1b[2Jmüsli\n" == capsys.readouterr().out


def test_settings_are_printed_as_an_equivalent_file(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    show = ["config", "show", "--data-dir", "küche", "--ttl", "session/*=30m", "--durability", "cache/*=interval(20)"]
    shown = CliRunner().invoke(cli, show)
    (tmp_path / "shown.toml").write_text(shown.output)

    again = CliRunner().invoke(cli, ["config", "show", "--config", "shown.toml"])

    assert (0, shown.output) == (again.exit_code, again.output)


def test_empty_data_folder_variable_does_not_mean_the_current_folder(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    asked = ["config", "show", "--data-dir", ""]

    refused = CliRunner().invoke(cli, asked)
    assert (2, True) == (refused.exit_code, "is a variable not set?" in refused.output)
    (tmp_path / "state.sqlite3").touch()
    assert 'data_dir = "."' in CliRunner().invoke(cli, asked).output


async def test_more_ids_than_a_node_accepts_are_sent_in_several_requests() -> None:
    async def drop(*ids):
        assert 0 < len(ids) <= IDS_MAX
        return [name != "1500" for name in ids]

    found = await _in_batches(drop, tuple(map(str, range(2_001))))
    assert [number != 1_500 for number in range(2_001)] == found


async def test_invalid_time_gets_an_example() -> None:
    client = Client("127.0.0.1:1")

    with pytest.raises(ConfigError, match="2030-12-31T18:00"):
        await _send(client, ("shops", "till", ""), "close", None, at="tomorrow", delay=None, call_id="", existing=False)


@pytest.mark.slow
def test_a_command_without_a_node_says_how_to_get_one(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("crdtmesh.cli.support.client.TOLD_AFTER_S", 0.0)
    ran = CliRunner().invoke(cli, ["members", "--endpoint", f"unix:{tmp_path}/none", "--timeout", "2"])

    assert 1 == ran.exit_code
    told, failed = ran.output.splitlines()
    assert "waiting up to 2 s; start a node with crdtmesh up" in told
    assert "start a node with crdtmesh up" in failed


@pytest.mark.slow
def test_a_last_attempt_that_a_busy_machine_holds_up_keeps_the_advice(monkeypatch: pytest.MonkeyPatch) -> None:
    attempts = []

    async def refused_then_held_up(address: str, *, timeout_s: float) -> None:
        attempts.append(address)
        if len(attempts) > 1:
            await asyncio.sleep(timeout_s)
        raise NotConnected(f"attempt {len(attempts)}", outcome="not_applied")

    monkeypatch.setattr("crdtmesh.cli.support.client.open_channel", refused_then_held_up)
    ran = CliRunner().invoke(cli, ["members", "--endpoint", "127.0.0.1:1", "--timeout", "0.5"])

    assert "error: attempt 1; start a node with crdtmesh up" in ran.output


@pytest.mark.slow
def test_stalled_node_is_awaited_once_and_no_second_start_is_suggested(monkeypatch: pytest.MonkeyPatch) -> None:
    waits_s = []

    async def recorded(address: str, *, timeout_s: float) -> object:
        waits_s.append(timeout_s)
        return await open_channel(address, timeout_s=timeout_s)

    monkeypatch.setattr("crdtmesh.cli.support.client.open_channel", recorded)
    with socket.create_server(("127.0.0.1", 0)) as still:
        endpoint = f"127.0.0.1:{still.getsockname()[1]}"
        ran = CliRunner().invoke(cli, ["members", "--endpoint", endpoint, "--timeout", "1"])

    assert 1 == ran.exit_code
    assert f"no node answered at {endpoint} in 1 s; if the node hangs, kill" in ran.output
    assert 0 < sum(waits_s) <= 1


def test_home_of_another_user_is_reported_in_one_line(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def forbidden(path: Path, **_: object) -> bool:
        raise PermissionError(errno.EACCES, "Permission denied", str(path))

    monkeypatch.setattr(Path, "exists", forbidden)
    ran = CliRunner().invoke(cli, ["certs", "issue", "kitchen", "--identity-dir", str(tmp_path)])

    assert 1 == ran.exit_code
    assert ran.output.startswith(f"error: {tmp_path}")
    assert "Permission denied; run this as the user of the node" in ran.output


def test_ctrl_c_ends_a_command_without_complaint(monkeypatch: pytest.MonkeyPatch) -> None:
    def interrupted(*_: object, **__: object) -> None:
        raise KeyboardInterrupt

    monkeypatch.setattr("crdtmesh.cli.support.client._call", interrupted)
    monkeypatch.setattr("crdtmesh.cli.security.join.read_input", interrupted)
    for command in (["state", "watch", "shops/milk"], ["join", "-"]):
        ran = CliRunner().invoke(cli, command)

        assert (130, "") == (ran.exit_code, ran.output.strip())


def test_a_failure_is_one_line_on_standard_error(capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit) as ended:
        fail("no such actor", output="text", code="unknown_actor", outcome="not_applied")

    assert 1 == ended.value.code
    assert "error: no such actor (code: unknown_actor, outcome: not_applied)\n" == capsys.readouterr().err


def test_a_failure_in_json_keeps_its_fields_apart(capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit):
        fail("no such actor", output="json", code="unknown_actor", outcome="not_applied")

    assert {"error": "no such actor", "code": "unknown_actor", "outcome": "not_applied"} == json.loads(
        capsys.readouterr().err
    )


@pytest.mark.parametrize("name", COMMANDS)
def test_every_command_explains_itself(name: str) -> None:
    ran = CliRunner().invoke(cli, [name, "--help"])

    assert 0 == ran.exit_code
    # The overview stores each summary separately to start quickly. It must match the command's own first line.
    assert COMMANDS[name][1] in " ".join(ran.output.split())


@pytest.mark.parametrize(
    ("arguments", "hint"),
    [
        (["config", "shwo"], "show"),
        (["state", "lst"], "list"),
        (["up", "--actrs", "x:y"], "--actors"),
        (["up", "--discovery", "mdn"], "mdns"),
        (["invoke", "a/b", "c", "--asinc"], "--async"),
        (["demo", "--secnds", "5"], "--seconds"),
    ],
)
def test_mistyped_word_suggests_the_nearest(arguments: list[str], hint: str) -> None:
    ran = CliRunner().invoke(cli, arguments)

    assert 2 == ran.exit_code
    assert hint in ran.output.splitlines()[-1]


def test_the_difference_of_intervals_is_what_only_the_first_has() -> None:
    assert ((1, 2), (5, 5), (9, 10)) == minus(((1, 5), (7, 10)), ((3, 4), (7, 8), (20, 30)))
    assert () == minus(((1, 5),), ((1, 9),))
    assert ((1, 5),) == minus(((1, 5),), ())


@pytest.mark.parametrize(("text", "expected"), [("90", 90), ("1.5", 1.5), ("15m", 900), ("1h", 3_600)])
def test_a_delay_is_a_length_of_time_or_a_number_of_seconds(text: str, expected: float) -> None:
    assert expected == seconds("--delay", text)


def test_invalid_delay_gets_an_example() -> None:
    with pytest.raises(ConfigError, match="--delay: expected a length of time such as 90s"):
        seconds("--delay", "soon")


@pytest.mark.parametrize("text", ["[" * 20_000, "9" * 5_000])
def test_unreadable_json_is_refused_with_a_message(text: str) -> None:
    with pytest.raises(ConfigError, match="expected JSON"):
        parse_json(text)


def test_settings_errors_are_json_on_request() -> None:
    ran = CliRunner().invoke(cli, ["status", "--endpoint", "nonsense", "--format", "json"])

    assert 2 == ran.exit_code
    assert "nonsense" in json.loads(ran.output)["error"]


@pytest.mark.parametrize(
    ("arguments", "said"),
    [
        (["state", "get"], "Missing argument"),
        (["state", "get", "shops/milk", "--tokne", "x"], "--token"),
        (["state", "list", "--limit", "0"], "--limit"),
        (["membres"], "members"),
        (["members", "remvoe", "hall"], "remove"),
    ],
)
def test_errors_of_the_command_line_are_json_too(arguments: list[str], said: str) -> None:
    for wish in (["--format", "json"], ["--format=json"]):
        ran = CliRunner().invoke(cli, [*arguments, *wish])

        assert 2 == ran.exit_code
        assert said in json.loads(ran.output)["error"]


def test_arguments_of_a_child_command_do_not_select_json() -> None:
    ran = CliRunner().invoke(cli, ["lock", "--timeout", "soon", "shops/till", "--", "ls", "--format", "json"])

    assert (2, "Usage:") == (ran.exit_code, ran.output[:6])


@pytest.mark.parametrize("text", ["\u201cmilk\u201d", '\u2018"milk"\u2019', "\u201emilk\u201c"])
def test_typographic_quotes_are_omitted_from_the_suggested_text(text: str) -> None:
    with pytest.raises(ConfigError, match=r"""a text is written '"milk"'$"""):
        parse_json(text)


def test_help_of_a_command_is_asked_for_by_its_name_too() -> None:
    assert (
        CliRunner().invoke(cli, ["state", "get", "--help"]).output
        == CliRunner().invoke(cli, ["help", "state", "get"]).output
    )


def test_client_side_refusal_ends_the_command_in_one_line(monkeypatch: pytest.MonkeyPatch) -> None:
    async def there(*_: object, **__: object) -> None:
        pass

    monkeypatch.setattr("crdtmesh.cli.support.client._wait_for_node", there)
    ran = CliRunner().invoke(cli, ["lock", "shops/till", "--ttl", "500ms", "--", "true"])

    assert (2, "error: expected a ttl of 1 s or more, got 0.5\n") == (ran.exit_code, ran.output)


def test_batch_given_as_a_file_name_gets_a_hint(tmp_path: Path) -> None:
    (tmp_path / "batch.json").write_text("[]")
    with pytest.raises(ConfigError, match="state batch - < FILE"):
        batch_text(f"@{tmp_path}/batch.json")


def test_a_wrong_item_of_a_batch_is_shown_as_it_was_typed(monkeypatch: pytest.MonkeyPatch) -> None:
    async def there(*_: object, **__: object) -> None:
        pass

    monkeypatch.setattr("crdtmesh.cli.support.client._wait_for_node", there)
    ran = CliRunner().invoke(cli, ["state", "batch", '[["{7}/é", null, true]]'])

    assert ran.output.endswith('item 1 is ["{7}/é", null, true]\n')


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("", ("default", "")),
        ("x", ("default", "x")),
        ("depot/", ("depot", "")),
        ("depot/x/", ("depot", "x/")),  # to list them and to watch them
    ],
)
def test_a_prefix_may_end_with_a_slash(text: str, expected: tuple[str, str]) -> None:
    assert expected == split_prefix(text)


def test_watching_a_system_with_list_syntax_gets_a_hint(monkeypatch: pytest.MonkeyPatch) -> None:
    async def there(*_: object, **__: object) -> None:
        pass

    monkeypatch.setattr("crdtmesh.cli.support.client._wait_for_node", there)

    assert "watch it with --prefix depot/" in CliRunner().invoke(cli, ["state", "watch", "depot/"]).output


@pytest.mark.parametrize("module", ["crdtmesh", "crdtmesh.cli"])
def test_help_command_and_help_option_print_the_same_text(module: str) -> None:
    ran = subprocess.run([sys.executable, "-m", module, "-h"], capture_output=True, text=True, check=True)
    assert CliRunner().invoke(cli, ["--help"]).output == ran.stdout


@pytest.mark.parametrize("option", ["--endpoint=127.0.0.1", "--timeout=-1"])
def test_error_names_whether_the_address_or_the_timeout_is_wrong(option: str) -> None:
    ran = CliRunner().invoke(cli, ["status", option])

    assert ran.output.startswith(f"error: {option.partition('=')[0]}: expected ")


def test_the_overview_lists_each_command_once_under_a_heading() -> None:
    listed = CliRunner().invoke(cli, ["--help"]).output.partition("Commands:\n")[2]

    assert list(COMMANDS) == [line.split()[0] for line in listed.splitlines() if line[:2] == "  " and line[2] != " "]
    assert "\n Security\n  certs " in listed

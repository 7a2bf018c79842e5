"""Which arguments of `lock` and `once` reach the program that they run."""

import click
import pytest

from crdtmesh.cli.state import lock, once

pytestmark = pytest.mark.parametrize("command", [lock.command, once.command], ids=["lock", "once"])


@pytest.mark.parametrize("program", ["rm -- -r x", "df -h", "du -sh .", "ls --help", "sh -c -- --ttl"])
@pytest.mark.parametrize("start", ["job --ttl 9s", "--ttl=9s job", "job --ttl 9s --", "--ttl 9s -- job"])
def test_program_gets_its_arguments_unchanged(command, start, program):
    parsed = command.make_context("", f"{start} {program}".split()).params

    assert ("job", "9s", program) == (parsed["name"], parsed["ttl"], " ".join(parsed["command_line"]))


@pytest.mark.parametrize("line", ["-n job -- true", "job --tll 9s -- true"])
def test_unknown_option_before_the_program_is_refused(command, line):
    with pytest.raises(click.NoSuchOption):
        command.make_context("", line.split())


def test_option_without_its_value_is_refused(command):
    with pytest.raises(click.BadOptionUsage, match="--ttl"):
        command.make_context("", ["job", "--ttl"])


@pytest.mark.parametrize("line", ["job git log --format json -3", "job echo --ttl=9s", "job true --ttl"])
def test_own_option_after_the_program_is_refused(command, line):
    with pytest.raises(click.UsageError, match=f"is an option of crdtmesh {command.name}, but follows the command"):
        command.make_context("", line.split())

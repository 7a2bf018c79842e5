"""The output and the exit code of `crdtmesh actors migrate`, on a node in memory."""

import inspect
import json
from dataclasses import dataclass

import pytest

from crdtmesh.cli.actors.migrate import command
from crdtmesh.cli.support import progress
from crdtmesh.sdk import evolves
from tests.unit.crdtmesh.sdk.deployments import deployment, release


@dataclass
class Euros:
    price: int = 0
    note: str = "n"


def to_cents(_, stored):
    if stored["price"] == 13:
        raise ValueError("unlucky")
    return stored | {"price": stored["price"] * 100}


@evolves(upcast=to_cents)
@dataclass
class Cents:
    price: int = 0


@pytest.fixture
async def mesh():
    async with deployment(release(Euros)) as made:
        await made.put("a", price=11)
        await made.put("b", price=12)
        await made.deploy(release(Cents))
        yield made


@pytest.fixture
def migrate(mesh, capsys):
    """Runs the command with the mesh's client. Returns the exit code, standard output and standard error."""

    async def run(*arguments):
        given = command.make_context("migrate", list(arguments)).params
        del given["endpoint"], given["timeout_s"]
        code = 0
        try:
            await inspect.unwrap(command.callback)(mesh.client, **given)
        except SystemExit as ended:
            code = ended.code
        return code, *capsys.readouterr()

    return run


async def add_failing_state(mesh):
    await mesh.deploy(release(Euros))
    await mesh.put("c", price=13)
    await mesh.deploy(release(Cents))


async def test_dry_run_reports_what_the_real_run_then_does(mesh, migrate):
    code, out, err = await migrate("shop/cart", "--drop", "note", "--drop", "typo", "--dry-run")
    assert 0 == code
    assert "would drop note from 2 states\nwould migrate 2 of 2 states\n" == out
    assert "prevents a rollback" in err
    assert "no state has a field typo" in err
    assert {"price": 11, "note": "n"} == await mesh.stored("a")

    _, out, _ = await migrate("shop/cart", "--drop", "note")
    assert "dropped note from 2 states\nmigrated 2 of 2 states\n" == out
    assert {"price": 1100} == await mesh.stored("a")

    _, out, _ = await migrate("shop")
    assert "migrated 0 of 2 states\n" == out


async def test_failing_upcaster_is_named_and_gives_exit_code_1(mesh, migrate, monkeypatch):
    monkeypatch.setattr(progress, "_LOG_S", 0)
    await add_failing_state(mesh)

    code, out, err = await migrate("shop/cart")

    assert 1 == code
    assert "migrated 2 of 3 states; 1 failed\n" == out
    (error,) = (line for line in err.splitlines() if line.startswith("error: shop/cart, instance 'c': "))
    assert "unlucky" in error
    assert "3 states checked" == err.splitlines()[-1]


async def test_json_report_is_the_only_output(mesh, migrate, monkeypatch):
    monkeypatch.setattr(progress, "_LOG_S", 0)
    await add_failing_state(mesh)

    code, out, err = await migrate("shop/", "--drop", "note", "--format", "json")

    assert 1 == code
    assert "" == err
    report = json.loads(out)
    (failure,) = report.pop("failures")
    assert ("c", "cart") == (failure["name"], failure["parent"])
    assert "prevents a rollback" in report.pop("note")
    assert {"states": 3, "migrated": 2, "failed": 1, "dropped": {"note": 2}, "dry_run": False} == report


async def test_refusal_names_its_cause_and_gives_exit_code_1(mesh, migrate):
    await mesh.deploy(release(Euros), replaces=False)

    code, out, err = await migrate("shop/cart")

    assert 1 == code
    assert "" == out
    assert "differ in the format" in err

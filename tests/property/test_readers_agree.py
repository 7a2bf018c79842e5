"""After each step of a random series of releases and writes, every reader shows what a simple model expects."""

import random
import warnings
from dataclasses import dataclass, field, make_dataclass

import pytest

from crdtmesh.sdk import evolves
from crdtmesh.wire import payloads
from tests.unit.crdtmesh.sdk.deployments import deployment, plain, release


@evolves(upcast=lambda _, stored: {"cents": 100 * stored["euros"]})
@dataclass
class Line:
    cents: int


class Model:
    """The declarations of the running release, and the value that each instance must have in it."""

    def __init__(self, has_lines):
        self.has_lines = has_lines
        self.names = ["cart"]
        self.defaults = {"f0": 0}
        self.upcasters = []
        self.values = {}
        self._fields = 0

    def new_field(self):
        self._fields += 1
        return f"f{self._fields}"

    def add_field(self, rng):
        name, default = self.new_field(), rng.randrange(100)
        self.defaults[name] = default
        for value in self.values.values():
            value[name] = default

    def remove_field(self, rng):
        if len(self.defaults) > 1:
            name = rng.choice(sorted(self.defaults))
            for fields in (self.defaults, *self.values.values()):
                del fields[name]

    def convert_field(self, rng):
        old, new = rng.choice(sorted(self.defaults)), self.new_field()
        default = self.defaults.pop(old)
        self.defaults[new] = -1

        def upcast(_, stored):
            converted = 10 * stored.pop(old, default)
            return stored | {new: converted}

        self.upcasters.append(upcast)
        for value in self.values.values():
            value[new] = 10 * value.pop(old)

    def rename_template(self, _):
        self.names.append(f"cart{len(self.names)}")

    def state_class(self):
        fields = [(name, int, field(default=default)) for name, default in self.defaults.items()]
        if self.has_lines:  # the version of a nested class is part of the state's type URL
            fields.append(("lines", list[Line], field(default_factory=lambda: [Line(200)])))
        kind = make_dataclass("Cart", fields)
        return evolves(upcast=list(self.upcasters))(kind) if self.upcasters else kind


async def assert_readers_agree(mesh, model, kind, rng):
    parent, expected = rng.choice(model.names), model.values
    columns = ", ".join(model.defaults)

    def declared(value):
        return {name: value[name] for name in model.defaults}

    lines = {"lines": [{"cents": 200}]} if model.has_lines else {}
    for name, value in expected.items():
        assert value == declared(await mesh.call(name, "get", parent=parent))
        assert value | lines == await mesh.call(name, "show", parent=parent)
    query = f"SELECT name, {columns} FROM {parent}"
    async with mesh.client.live("shop", parent=parent, of=kind) as typed:
        whole = {name: value | lines for name, value in expected.items()}
        assert whole == {name: plain(value) for name, value in typed.items()}
        assert expected == {row.pop("name"): row for row in typed.sql(query)}
        assert 0 == typed.awaiting_migration
    # Readers without classes show the right value, or count the state as outdated.
    rows, outdated_count = await mesh.mirrored(query)
    assert expected.keys() == {row["name"] for row in rows}
    assert outdated_count == sum(expected[row["name"]] != declared(row) for row in rows)
    async with mesh.client.live("shop") as untyped:
        with warnings.catch_warnings(record=True) as warned:
            warnings.simplefilter("always")
            assert sorted(map(str, rows)) == sorted(map(str, untyped.sql(query)))
        assert outdated_count == untyped.awaiting_migration
        assert bool(outdated_count) == bool(warned)
    return outdated_count


@pytest.mark.sampled(4)
@pytest.mark.parametrize("has_lines", [False, True])
@pytest.mark.parametrize("seed", range(4))
async def test_all_readers_agree_after_each_release_write_and_migration(seed, has_lines):
    rng, model = random.Random(seed), Model(has_lines)
    kind = model.state_class()
    changes = [model.add_field, model.remove_field, model.convert_field, model.rename_template]
    async with deployment(release(kind)) as mesh:
        for step in range(14):
            choice = "write" if step < 2 else rng.choice(["write", "release", "release", "release", "migrate"])
            if choice == "write":
                name, fields = rng.choice("abc"), {rng.choice(sorted(model.defaults)): 100 + step}
                await mesh.put(name, rng.choice(model.names), **fields)
                model.values[name] = model.values.get(name, model.defaults) | fields
            elif choice == "release":
                rng.choice(changes)(rng)
                kind = model.state_class()
                system = release(kind, model.names[-1], was=model.names[:-1])
                assert [] == [each for each in (await mesh.check(system)).findings if each.is_unsafe]
                await mesh.deploy(system)
            else:
                assert {} == (await mesh.migrate(rng.choice(model.names))).failures
            outdated_count = await assert_readers_agree(mesh, model, kind, rng)
            assert not (choice == "migrate" and outdated_count)


@pytest.mark.parametrize("class_name", ["Line", "Größe"])
async def test_all_readers_show_a_state_that_has_passed_the_upcaster_of_a_nested_class(class_name):
    line = make_dataclass(class_name, [("cents", int)])
    evolves(upcast=lambda _, stored: {"cents": 100 * stored["euros"]})(line)
    lists = [(name, list[line], field(default_factory=list)) for name in ("lines", "saved")]
    kind = make_dataclass("Cart", [("f0", int, 0), *lists])
    async with deployment(release(kind)) as mesh:
        await mesh.put("a", f0=7, lines=[{"cents": 200}])
        assert ([{"f0": 7}], 0) == await mesh.mirrored("SELECT f0 FROM cart")
        type_url, data, _ = await mesh.stored("a")  # the form that earlier releases return
        assert {"f0": 7, "lines": [{"cents": 200}], "saved": []} == payloads.decode(type_url, data)
        async with mesh.client.live("shop", parent="cart", of=kind) as typed:
            assert kind(7, [line(200)]) == typed["a"]

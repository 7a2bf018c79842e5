"""Each reader of a CRDT's records upcasts those of earlier releases, and reads the bytes that Go stores in them."""

from dataclasses import dataclass, field, make_dataclass
from typing import Any

import pydantic
import pytest

from crdtmesh.sdk import CallError, LWWMap, LWWRegister, MVRegister, System, action, evolves
from crdtmesh.wire.payloads import UnreadableAnswer
from tests.unit.crdtmesh.sdk.deployments import deployment


def farm(of, handler):
    system = System("shop")

    @system.actor("probes", state=LWWMap[of])
    class Probes:
        @action
        def run(self, ctx):
            return handler(ctx.state["north"])

    return system


async def by_handler(site, of):
    return await site.client.invoke("shop", "probes", "run")


async def by_handle(site, of):
    return repr((await site.client.map("shop", "probes", of=of).get())["north"])


async def by_live_copy(site, of):
    async with site.client.live("shop", of=dict[str, of]) as live:
        return repr(live["probes"]["north"])


READERS = pytest.mark.parametrize("read", [by_handler, by_handle, by_live_copy])


def to_mm(name, stored):
    return {"mm": stored["cm"] * 10}


def to_um(name, stored):
    return {"um": stored["mm"] * 1000}


def probe(name, upcast):
    return evolves(upcast=upcast)(make_dataclass("Probe", [(name, int, 200)]))


Probe = probe("mm", to_mm)
Fine = probe("um", [to_mm, to_um])


@dataclass
class Row:
    probes: list[Probe] = field(default_factory=list)


@evolves(upcast=to_mm)
class Model(pydantic.BaseModel):
    mm: int = 200


@READERS
@pytest.mark.parametrize(
    ("stored", "expected"),
    [
        ({"cm": 30}, Probe(300)),
        ({"cm": 30}, Model(mm=300)),
        ({"probes": [{"cm": 30}, {"mm": 7}]}, Row([Probe(300), Probe(7)])),
        ({"cm": 30}, Fine(300_000)),
        ({"mm": 7}, Fine(7_000)),
        ({"mm": 7}, Probe(7)),
        ({"mm": 7, "cm": 30}, Probe(7)),
        ({}, Probe(200)),
    ],
)
async def test_record_is_upcast_only_if_it_lacks_a_field_and_has_an_undeclared_one(read, stored, expected):
    of = type(expected)
    async with deployment(system := farm(of, repr)) as site:
        await site.client.map("shop", "probes").put("north", stored)
        assert repr(expected) == await read(site, of)
        assert [] == [each for each in (await site.check(system)).findings if each.is_unsafe]


@READERS
@pytest.mark.parametrize(
    ("of", "stored", "message"),
    [
        (Probe, {"inch": 3}, "'inch' and lacks a declared one, and the upcaster of Probe raised KeyError"),
        (probe("mm", lambda _, stored: stored), {"cm": 30}, "also after its upcaster"),
        (probe("um", [lambda _, stored: {"mm": stored.get("cm", 0)}, to_um]), {"mm": 7}, "unclear which upcasters"),
    ],
)
async def test_record_that_no_upcaster_converts_is_refused_and_fails_the_check(read, of, stored, message):
    async with deployment(system := farm(of, repr)) as site:
        await site.client.map("shop", "probes").put("north", stored)
        with pytest.raises((CallError, UnreadableAnswer), match=message):
            await read(site, of)
        (finding,) = (await site.check(system)).findings
        assert finding.is_unsafe
        assert message in finding.message


async def test_upcast_record_is_stored_in_the_new_format_with_its_next_change():
    async with deployment(farm(Probe, lambda probe: setattr(probe, "mm", probe.mm + 1))) as site:
        await site.client.map("shop", "probes").put("north", {"cm": 30})
        await by_handler(site, Probe)
        assert {"north": {"mm": 301}} == await site.client.map("shop", "probes").get()


DATA = b"\0\xff\xfe"


def box(hint):
    return make_dataclass("Box", [("n", int), *([] if hint is None else [("v", hint)])])


def model(hint):
    return pydantic.create_model("Box", n=(int, ...), **({} if hint is None else {"v": (hint, ...)}))


BOXES = pytest.mark.parametrize(
    ("of", "stored", "seen"),
    [
        (box(bytes), DATA, DATA),
        (box(bytes), b"", b""),
        (box(Any), DATA, DATA),
        (box(str | bytes), DATA, DATA),
        (box(list[bytes]), (DATA,), [DATA]),
        (box(str), DATA, "AP/+"),
        (box(list[str]), (DATA, "AP/+"), ["AP/+", "AP/+"]),
        (box(None), DATA, None),
        (model(str), DATA, "AP/+"),
        (model(pydantic.Base64Bytes), DATA, DATA),
        (model(None), DATA, None),
    ],
)


@READERS
@BOXES
async def test_record_with_bytes_is_read(read, of, stored, seen):
    async with deployment(system := farm(of, repr)) as site:
        await site.client.map("shop", "probes").put("north", {"n": 1, "v": stored})
        assert ("Box(n=1)" if seen is None else f"Box(n=1, v={seen!r})") == await read(site, of)
        assert [] == [each for each in (await site.check(system)).findings if each.is_unsafe]


@BOXES
@pytest.mark.parametrize("container", [LWWMap, LWWRegister, MVRegister])
def test_bytes_stay_bytes_when_another_field_is_changed(container, of, stored, seen):
    state, record = container[of](), {"n": 1, "v": stored}
    state.load_value({LWWMap: {"k": record}, LWWRegister: record, MVRegister: (record,)}[container])
    value = state["k"] if container is LWWMap else state.value[0] if container is MVRegister else state.value
    value.n += 1
    if container is MVRegister:
        state.set(value)
    assert {"n": 2, "v": stored} == state.pending[-1].arguments[-1]


async def test_handle_writes_a_field_of_bytes():
    of = box(bytes)
    async with deployment(farm(of, repr)) as site:
        await site.client.map("shop", "probes", of=of).put("north", of(1, DATA))
        assert {"north": {"n": 1, "v": DATA}} == await site.client.map("shop", "probes").get()


@READERS
async def test_model_that_would_read_bytes_as_their_base64_text_is_refused(read):
    of = model(bytes)
    async with deployment(farm(of, repr)) as site:
        await site.client.map("shop", "probes").put("north", {"n": 1, "v": DATA})
        with pytest.raises((CallError, UnreadableAnswer), match="declare Base64Bytes"):
            await read(site, of)

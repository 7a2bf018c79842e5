"""Each handle with `of=` returns what was written, or refuses. It invents no value and no meaning."""

import uuid
from dataclasses import dataclass, field
from typing import NotRequired, TypedDict

import pytest
from pydantic import BaseModel, model_validator

from crdtmesh.sdk import System
from crdtmesh.testing import ActorTestKit
from crdtmesh.wire.payloads import PayloadError, UnreadableAnswer

HANDLES = ("map", "register", "set", "stream", "table")


class Shop:
    """Writes one value through a kind of handle, and reads it."""

    def __init__(self, kit, handle):
        self._kit, self._handle = kit, handle

    async def write(self, value, **options):
        handle = getattr(self._kit, self._handle)("shop", "entry", **options)
        if self._handle == "map":
            await handle.put("a", value)
        else:
            verb = {"register": "set", "set": "add", "stream": "append", "table": "insert"}[self._handle]
            await getattr(handle, verb)(value)

    async def read(self, of):
        handle = getattr(self._kit, self._handle)("shop", "entry", of=of)
        match self._handle:
            case "map":
                return (await handle.get())["a"]
            case "set":
                return (await handle.get())[0]
            case "stream":
                return [record.value async for record in handle.read()].pop()
            case "table":
                return await handle.get("a")
        return await handle.get()


@pytest.fixture(params=HANDLES)
async def shop(request):
    async with ActorTestKit.running(System("shop")) as kit:
        yield Shop(kit, request.param)


@dataclass
class Token:
    secret: uuid.UUID = field(default_factory=uuid.uuid4)


@dataclass
class Generated:
    id: str
    secret: uuid.UUID = field(default_factory=uuid.uuid4)


@dataclass
class GeneratedWithin:
    id: str
    token: Token


@dataclass
class Payment:
    amount: int = 0


class PaymentModel(BaseModel):
    id: str = ""
    amount: int = 0


class BillModel(BaseModel):
    id: str
    payments: list[PaymentModel | None]


class BillOfDataclasses(BaseModel):
    id: str
    payments: list[Payment]


@dataclass
class BillOfModels:
    id: str
    payments: list[PaymentModel]


class Ignoring(BaseModel, extra="ignore"):
    amount: int = 0


class Renaming(BaseModel):
    amount: int = 0

    @model_validator(mode="before")
    @classmethod
    def rename(cls, stored):
        return {"amount": stored.get("euros", stored.get("amount"))}


class Lenient(BaseModel):
    id: str
    ignoring: Ignoring
    renaming: Renaming


class Open(BaseModel, extra="allow"):
    id: str


class OpenDict(TypedDict, extra_items=int):
    id: str
    note: NotRequired[str]


@dataclass
class Counts:
    id: str
    by_hour: dict


@pytest.mark.parametrize(
    ("stored", "of", "problem"),
    [
        ({"id": "a"}, Generated, "default is generated"),
        ({"id": "a", "token": {}}, GeneratedWithin, "default is generated"),
        ({"id": "a", "euros": 12}, PaymentModel, "euros"),
        *[
            ({"id": "a", "payments": [{"euros": 12}]}, of, "euros")
            for of in (BillModel, BillOfDataclasses, BillOfModels)
        ],
    ],
)
async def test_value_that_a_default_would_falsify_is_refused(shop, stored, of, problem):
    await shop.write(stored)
    with pytest.raises(UnreadableAnswer, match=problem):
        await shop.read(of)


@pytest.mark.parametrize(
    ("stored", "expected"),
    [
        ({"id": "a"}, PaymentModel(id="a")),
        ({"id": "a", "amount": 12, "tip": 1}, PaymentModel(id="a", amount=12)),
        ({"id": "a", "payments": [{"amount": 1}]}, BillModel(id="a", payments=[PaymentModel(amount=1)])),
        (
            {"id": "a", "ignoring": {"euros": 12}, "renaming": {"euros": 12}},
            Lenient(id="a", ignoring=Ignoring(), renaming=Renaming(amount=12)),
        ),
    ],
)
async def test_value_of_an_earlier_or_later_release_is_read(shop, stored, expected):
    await shop.write(stored)
    assert expected == await shop.read(type(expected))


@pytest.mark.parametrize(("value", "of"), [({"id": "a"}, Generated), ({"id": "a", "token": {}}, GeneratedWithin)])
async def test_dict_gets_its_generated_default_at_the_write(shop, value, of):
    await shop.write(value, of=of)
    assert await shop.read(of) == await shop.read(of)


@pytest.mark.parametrize(("value", "of"), [(Open(id="a", colour="red"), Open), ({"id": "a", "b": 1}, OpenDict)])
async def test_further_fields_of_an_open_class_are_read(shop, value, of):
    await shop.write(value, of=of)
    assert value == await shop.read(of)


async def test_key_that_would_come_back_as_text_is_refused(shop):
    with pytest.raises(PayloadError, match="the key 7 would be read back as '7'"):
        await shop.write(Counts("a", {7: 1}), of=Counts)
    await shop.write(Counts("a", {"7": 1}), of=Counts)
    assert Counts("a", {"7": 1}) == await shop.read(Counts)

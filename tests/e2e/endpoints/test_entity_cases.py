"""The compatibility kit's entity cases as gRPC clients see them, one table row per case.

Checks of the messages between a proxy and its user function are omitted.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Sequence
from typing import Any, Final

import pytest

from crdtmesh.sdk import Client
from crdtmesh.sdk.errors import HandlerError
from tests.e2e.cli import eventually
from tests.e2e.conftest import Nodes, hosted, linked

SYSTEM: Final = "tck"

OTHERS: Final = {
    "E1 E2 V1 V2 C1 C2": "a node asks no function what it serves: hosts tell it, and --protos says it",
    "E6 E7 E8 E9, snapshots": "the state is kept with each event, so nothing is replayed and there is none to take",
    "E14 V13 C71": "an effect has no synchronous flag: its turn is answered first",
    "E22 E23 E24 V20 V21 V22 C83 C84 C85": "the rows of the models are asked by clients already",
    "E25 V23 C87": "paths of google.api.http are tried by test_contracts.py",
    "E26 V24 C88": "when an idle actor leaves memory is tried by the tests of activations",
    "C40": "a register goes by the hybrid clock alone; FWWRegister keeps the first value",
    "C53 C55 C56, nested types": "tests/property has the laws of maps in maps",
    "C62 C63 C64": "a vote counts ballots, not members: the number of voters is what crdtmesh members says",
    "C70 C72 C73 C74 C81": "effects are asked for as by other entities, which have a row each",
    "C77 C78 C79 C80 C86": "streams of a replicated state are tried by test_contract_streams.py",
    "C82": "levels are tried by test_levels.py",
}
"""Cases without a row, and why."""

# Spaces separate steps, and | separates calls. A letter is emitted or written, `-` deletes, `>a` forwards, `*a` is an
# effect, `!a` fails, and `stop` passivates the actor. After = come the reply or failure and the calls that `two`
# served.
EVENT_SOURCED: Final = {
    "E3": "=",
    "E4": "A =A | =A",
    "E5": "A B C =ABC | =ABC",
    "E6": "A =A | B =AB | C =ABC | D =ABCD | E =ABCDE | F G H =ABCDEFGH | I J =ABCDEFGHIJ | K =ABCDEFGHIJK",
    "E7": "A B C D E =ABCDE | stop | =ABCDE",
    "E8": "A B C D E =ABCDE | F =ABCDEF | G =ABCDEFG | stop | =ABCDEFG",
    "E9": "A B C D E F G =ABCDEFG | stop | =ABCDEFG | H =ABCDEFGH",
    "E10": "A B C =ABC | >x =; x | =ABC",
    "E11": "A >x =; x | =A",
    "E12": "A B C =ABC | D E >x =; x | =ABCDE",
    "E13": "A B C =ABC | *x =ABC; x | =ABC",
    "E15": "*x >y =; x y",
    "E16": "*x *y *z =; x y z",
    "E17": "A *x B C *y D E *z =ABCDE; x y z",
    "E18": "!boom =!boom",
    "E19": "A =A | !boom =!boom | =A",
    "E20": "A B C =ABC | X Y !boom =!boom | =ABC | D =ABCD | X !boom =!boom | E =ABCDE",
    "E21": "*x !boom =!boom | =",
}

VALUES: Final = {
    "V3": "=",
    "V4": "A =A | =A",
    "V5": "A =A | - = | =",
    "V6": "A B C =C | =C",
    "V7": "A B - = | =",
    "V8": "A - B =B | =B",
    "V9": "A =A | B =B | C =C | D =D | stop | E =E | =E",
    "V10": "*x *y *z =; x y z",
    "V11": "X =X | *x =X; x | =X",
    "V12": "A B C D E *x *y *z =E; x y z",
    "V14": "X =X | >x =; x | =X",
    "V15": "A >x =; x | =A",
    "V16": "*x >y =; x y",
    "V17": "!boom =!boom",
    "V18": "A =A | !boom =!boom | =A",
    "V19": "*x !boom =!boom | =",
}

# Calls at node a or b. The other node's updates replace the deltas that the kit's proxy pushes. After = comes the state
# that both nodes must then have.
REPLICATED: Final = {
    "C3 GCounter": "a =0",
    "C4 GCounter": "a +42 =42 | a +1 +2 +3 =48",
    "C5 GCounter": "b +42 =42 | a +123 =165",
    "C6 GCounter": "a =0 | b +42 =42 | a +123 =165",
    "C7 GCounter": "a +1 =1 | b +2 +3 =6 | a +4 =10 | b +5 =15 | a +6 =21",
    "C8 GCounter": "a +1 =1 | b +2 =3 | a +3 =6 | stop =6 | b +4 =10 | a +5 =15",
    "C9 GCounter": "a +42 =42 | a delete =0",
    "C10 GCounter": "a +42 =42 | b delete =0",
    "C11 PNCounter": "a =0",
    "C12 PNCounter": "a +1 -2 +3 =2 | a -4 +5 -6 =-3",
    "C13 PNCounter": "b +42 =42 | a -123 =-81",
    "C14 PNCounter": "a =0 | b -42 =-42 | a +123 =81",
    "C15 PNCounter": "a +1 =1 | b -2 +3 =2 | a -4 =-2 | b +5 =3 | a -6 =-3",
    "C16 PNCounter": "a +1 =1 | b -2 =-1 | a +3 =2 | stop =2 | b -4 =-2 | a +5 =3",
    "C17 PNCounter": "a +42 =42 | a delete =0",
    "C18 PNCounter": "a +42 =42 | b delete =0",
    "C19 GSet": "a =",
    "C20 GSet": "a +a +b =a b | a +b +c =a b c | a +c +a =a b c",
    "C21 GSet": "b +a +b +c =a b c | a +c +d +e =a b c d e",
    "C22 GSet": "a = | b +x +y =x y | a +z =x y z",
    "C23 GSet": "a +a =a | b +a +b +c =a b c | a +c +d +e =a b c d e | b +f =a b c d e f | a +g +d +b =a b c d e f g",
    "C24 GSet": "b +a +b +c =a b c | stop =a b c | b +d =a b c d | a +e =a b c d e",
    "C25 GSet": "a +a =a | a delete =",
    "C26 GSet": "a +a =a | b delete =",
    "C27 ORSet": "a =",
    "C28 ORSet": "a +a +b =a b | a +b +c =a b c | a -b -d =a c | a -c -d +b +c =a b c | a clear = | a +a clear +x =x",
    "C29 ORSet": "b +a +b +c =a b c | a -c +d =a b d",
    "C30 ORSet": "b +x +y =x y | a -x +z =y z",
    "C31 ORSet": "a +a =a | b +c -a =c | a +d +e =c d e | b -c +f =d e f | b clear +x =x | a clear +q =q",
    "C32 ORSet": "b +b +c =b c | stop =b c | b clear +p +q =p q | a +x +y -x =p q y",
    "C33 ORSet": "a +a =a | a delete =",
    "C34 ORSet": "a +a =a | b delete =",
    "C35 LWWRegister": "a =None",
    "C36 LWWRegister": "a set:one =one | a set:two =two",
    "C37 LWWRegister": "b set:one =one | stop =one",
    "C38 LWWRegister": "a =None | b set:one =one | a =one",
    "C39 LWWRegister": "a set:A =A | b set:B =B | b set:C =C | a set:D =D | b set:D =D | a set:E =E",
    "C41 LWWRegister": "b set:C =C | stop =C | b set:D =D | a set:E =E",
    "C42 LWWRegister": "a set:one =one | a delete =None",
    "C43 LWWRegister": "a set:one =one | b delete =None",
    "C44 EWFlag": "a =False",
    "C45 EWFlag": "a enable =True",
    "C46 EWFlag": "b enable =True | a =True",
    "C47 EWFlag": "a =False | b enable =True",
    "C48 EWFlag": "a =False | a enable =True | b enable =True | a enable =True",
    "C49 EWFlag": "b enable =True | stop =True",
    "C50 EWFlag": "a enable =True | a delete =False",
    "C51 EWFlag": "a enable =True | b delete =False",
    "C52 ORMap": "a =",
    "C54 ORMap": "b count:x:3 count:y:4 =x3 y4 | a remove:x count:y:1 =y5",
    "C57 ORMap": "b count:x:123 =x123 | a count:x:321 =x444 | stop =x444 | b count:x:-42 =x402 | a count:x:-360 =x42",
    "C58 ORMap": "a count:x:1 =x1 | a count:x:1 clear =",
    "C59 ORMap": "a count:x:1 =x1 | b delete =",
    "C60 Vote": "a =0 of 0",
    "C61 Vote": "a yes =1 of 1 | a yes =1 of 1 | a no =0 of 1 | a no =0 of 1",
    "C65 Vote": "a yes =1 of 1 | b yes =2 of 2 | stop =2 of 2 | a no =1 of 2",
    "C66 Vote": "a yes =1 of 1 | a delete =0 of 0",
    "C67 Vote": "a yes =1 of 1 | b delete =0 of 0",
    "C68 PNCounter": "a +42 =42 | a forward:x =42; x",
    "C69 PNCounter": "a -42 forward:x =-42; x",
    "C75 PNCounter": "a fail:boom =0",
    "C76 PNCounter": "a +42 =42 | a +1 fail:boom =42",
}

FOLLOWERS: Final = {
    "L1": ("one", ["one", "any one"], []),
    "L2": ("forward", ["forward", "any forward"], ["L2"]),
    "L3": ("json", ["json", "any json"], []),
}
"""What an entity emits, what the subscriber is told, and whom `two` served for it."""


@pytest.fixture(scope="module")
async def pair(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[dict[str, Client]]:
    """Clients of two nodes."""
    made = Nodes(tmp_path_factory.mktemp("pair"))
    actors = "--actors", "tests.e2e.entity_model:system"
    try:
        a = await made.start("a", *actors)
        b = await made.start("b", *actors, join=a)
        assert await eventually(lambda: linked([a, b]))
        assert await eventually(lambda: hosted([a, b]))
        async with Client(a.grpc) as at_a, Client(b.grpc) as at_b:
            await at_a.invoke(SYSTEM, "two", "served_since")
            yield {"a": at_a, "b": at_b}
    finally:
        await made.kill()


def rows(cases: dict[str, Any]) -> pytest.MarkDecorator:
    return pytest.mark.parametrize(("case", "calls"), cases.items(), ids=[name.partition(" ")[0] for name in cases])


@rows(EVENT_SOURCED)
async def test_event_sourced_entity_cases_pass(pair: dict[str, Client], case: str, calls: str) -> None:
    await _entity(pair["a"], "event-sourced", case, calls)
    emitted = [event.value["value"] async for event in pair["a"].history(SYSTEM, case, parent="event-sourced")]
    assert await pair["a"].invoke(SYSTEM, case, "process", [], parent="event-sourced") == "".join(emitted)


@rows(VALUES)
async def test_value_entity_cases_pass(pair: dict[str, Client], case: str, calls: str) -> None:
    await _entity(pair["a"], "value", case, calls)


async def _entity(client: Client, template: str, name: str, calls: str) -> None:
    for call in calls.split("|"):
        if call.strip() == "stop":
            assert [True] == await client.stop(SYSTEM, name, parent=template)
            continue
        asked, _, expected = call.partition("=")
        answer, _, served = (part.strip() for part in expected.partition(";"))
        kind = "emit" if template == "event-sourced" else "update"
        marks = {">": "forward", "*": "effect", "!": "fail", "-": "delete"}
        steps = [[marks[step[0]], step[1:]] if step[0] in marks else [kind, step] for step in asked.split()]
        if answer.startswith("!"):
            with pytest.raises(HandlerError, match=answer[1:]):
                await client.invoke(SYSTEM, name, "process", steps, parent=template)
        else:
            assert answer == await client.invoke(SYSTEM, name, "process", steps, parent=template), call
        assert await _served(client, served.split()), call


async def _served(client: Client, names: Sequence[str]) -> bool:
    """Returns whether these calls get served. Polls, because effects are one-way calls."""
    served: list[str] = []

    async def have_come() -> bool:
        served.extend(await client.invoke(SYSTEM, "two", "served_since"))
        return len(served) >= len(names)

    return await eventually(have_come) and sorted(names) == sorted(served)


@rows(REPLICATED)
async def test_replicated_entity_cases_pass(pair: dict[str, Client], case: str, calls: str) -> None:
    name, type_name = case.split()
    for call in calls.split("|"):
        asked, _, expected = call.partition("=")
        expected, _, served = expected.partition(";")
        node, *steps = asked.split()
        if node == "stop":
            await asyncio.gather(*(client.stop(SYSTEM, name, parent=type_name) for client in pair.values()))
        elif steps == ["delete"]:
            await pair[node].state.delete(SYSTEM, name, parent=type_name)
        else:
            done = [_step(step, type_name) for step in steps]
            with pytest.raises(HandlerError) if "fail:boom" in steps else contextlib.nullcontext():
                await pair[node].invoke(SYSTEM, name, "process", done, parent=type_name, write="all")
        for client in pair.values():
            entry = await client.state.get(SYSTEM, name, type_name, parent=type_name, read="all")
            assert expected.strip() == _shown(type_name, None if entry is None else entry.value), call
        assert await _served(pair["a"], served.split()), call


def _step(step: str, type_name: str) -> list[Any]:
    """Returns the method that a step calls, and its arguments."""
    if step in ("yes", "no"):
        return ["vote", step == "yes"]
    if step[0] in "+-":
        is_counter = type_name.endswith("Counter")
        names = ("increment", "decrement") if is_counter else ("add", "discard")
        return [names[step[0] == "-"], int(step[1:]) if is_counter else step[1:]]
    name, *arguments = step.split(":")
    return [name, *(int(each) if each.lstrip("-").isdecimal() else each for each in arguments)]


def _shown(type_name: str, value: Any) -> str:
    if type_name.endswith("Set"):
        return " ".join(sorted(value or ()))
    if type_name == "ORMap":
        return " ".join(f"{key}{held['PNCounter']}" for key, held in sorted((value or {}).items()))
    if type_name == "Vote":
        votes = value or {"for": 0, "against": 0}
        return f"{votes['for']} of {sum(votes.values())}"
    return str((value or 0) if type_name.endswith("Counter") else bool(value) if type_name == "EWFlag" else value)


@rows(FOLLOWERS)
async def test_projection_receives_emitted_events(
    pair: dict[str, Client], case: str, calls: tuple[str, list[str], list[str]]
) -> None:
    emitted, told, served = calls
    await pair["a"].invoke(SYSTEM, case, "process", [["emit", emitted]], parent="event-sourced")

    async def has_heard() -> bool:
        heard = await pair["a"].invoke(SYSTEM, "subscriber", "heard")
        return sorted(f"{case}: {text}" for text in told) == sorted(text for text in heard if text.startswith(case))

    assert await eventually(has_heard)
    assert await _served(pair["a"], served)


def test_each_case_has_a_row_or_a_reason() -> None:
    has_row = {name.split()[0] for cases in (EVENT_SOURCED, VALUES, REPLICATED, FOLLOWERS) for name in cases}
    named = {name for cases in OTHERS for name in cases.partition(",")[0].split()}
    wanted = {f"{kind}{n}" for kind, last in (("E", 26), ("V", 24), ("C", 88), ("L", 3)) for n in range(1, last + 1)}
    assert set() == wanted - has_row - named

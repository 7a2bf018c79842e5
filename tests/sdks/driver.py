"""Driver of the SDK conformance suite: runs the cases in order against an SDK's program and a real node."""

from __future__ import annotations

import asyncio
import base64
import itertools
import json
import secrets
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any, Final, Self

from crdtmesh.common.state_versions import state_version, versioned_url
from crdtmesh.sdk import Operation
from crdtmesh.sdk.client.client import Client
from crdtmesh.trial.local_node import LocalNode
from crdtmesh.wire.payloads import JSON_TYPE_URL
from tests.nursery.node import NurseryNode

CASES: Final = Path(__file__).parents[2] / "sdks" / "conformance" / "cases.json"

ANSWER_TIMEOUT_S: Final = 90.0
"""Far above what a command takes on a loaded machine: a program that hangs must not hang the suite."""

POLL_S: Final = 0.1

PASSING: Final = (
    "connection_lost",
    "draining",
    "host_lost",
    "no_host",
    "not_connected",
    "peer_lost",
    "timeout",
    "unknown_actor",
)
"""How calls may fail while their node restarts."""


class Program:
    """An SDK's program, as `sdks/conformance/README.md` describes it."""

    def __init__(self, process: asyncio.subprocess.Process, command: Sequence[str]) -> None:
        self._process = process
        self._command = command
        self._ids = itertools.count(1)
        self._answers: dict[int, asyncio.Future[dict[str, Any]]] = {}
        self._reader = asyncio.create_task(self._read())

    @classmethod
    async def start(cls, command: Sequence[str], address: str, **options: Any) -> Self:
        """Starts it, and returns when the node has its actors."""
        return cls(await cls._begin(command, address, **options), [*command, address])

    async def again(self) -> None:
        """Kills it, and starts it again."""
        await self.kill()
        self._answers.clear()
        self._process = await self._begin(self._command)
        self._reader = asyncio.create_task(self._read())

    @staticmethod
    async def _begin(command: Sequence[str], *arguments: str, **options: Any) -> asyncio.subprocess.Process:
        process = await asyncio.create_subprocess_exec(
            *command,
            *arguments,
            stdin=asyncio.subprocess.PIPE,
            stdout=asyncio.subprocess.PIPE,
            limit=2**26,
            **options,
        )
        assert process.stdout is not None
        ready = await asyncio.wait_for(process.stdout.readline(), ANSWER_TIMEOUT_S)
        assert {"ready": True} == json.loads(ready or b"null"), f"{command} said {ready!r} instead of being ready"
        return process

    @property
    def pid(self) -> int:
        """The program's process id."""
        return self._process.pid

    def ask(self, command: dict[str, Any]) -> asyncio.Future[dict[str, Any]]:
        """Sends a command and returns a future for its response."""
        number = next(self._ids)
        answer = self._answers[number] = asyncio.get_running_loop().create_future()
        assert self._process.stdin is not None
        self._process.stdin.write(json.dumps({"id": number, **command}).encode() + b"\n")
        return answer

    async def end(self) -> int:
        """Closes its input, and returns its exit code."""
        assert self._process.stdin is not None
        self._process.stdin.close()
        try:
            return await asyncio.wait_for(self._process.wait(), ANSWER_TIMEOUT_S)
        finally:
            await self.kill()

    async def kill(self) -> None:
        """Ends it, if it still runs."""
        if self._process.returncode is None:
            self._process.kill()
            await self._process.wait()
        await self._reader

    async def _read(self) -> None:
        assert self._process.stdout is not None
        async for line in self._process.stdout:
            answer = json.loads(line)
            waiting = self._answers.pop(answer.pop("id"))
            if not waiting.done():  # otherwise its step has timed out
                waiting.set_result(answer)
        for waiting in self._answers.values():
            if not waiting.done():
                waiting.set_exception(AssertionError("the program ended"))


def cases() -> Iterator[tuple[str, list[dict[str, Any]]]]:
    """Yields the name and steps of each case. Later cases depend on the state that earlier cases leave."""
    for case in json.loads(CASES.read_text()):
        yield case["name"], case["steps"]


async def run_case(program: Program, node: LocalNode, steps: list[dict[str, Any]]) -> None:
    """Runs a case; raises AssertionError with the step that went wrong."""
    begun: dict[str, asyncio.Future[dict[str, Any]]] = {}
    counting, before, is_over = None, 0, asyncio.Event()
    for step in steps:
        if "keep" in step:
            before = (await _get(program, step["keep"]))["gives"] or 0
            counting = asyncio.create_task(count(program, step["keep"], is_over))
        elif "kept" in step and counting is not None:
            is_over.set()
            expected = before + await counting
            _check({"gives": expected}, await _get(program, step["kept"]))
        elif names := _NODE_STEPS.keys() & step.keys():
            await _NODE_STEPS[names.pop()](node, step)
        elif "restart" in step or "stop" in step:
            await node.stop()
            if "restart" in step:
                await node.start()
        elif "kill" in step:
            await program.again()
        elif "as" in step:
            begun[step["as"]] = program.ask(_command(step))
        elif "until" in step:
            await _until(program, step)
        elif "while" in step:
            async with asyncio.timeout(ANSWER_TIMEOUT_S):
                while not begun[step["while"]].done():
                    _check(step, await program.ask(_command(step)))
                    await asyncio.sleep(POLL_S)
        else:
            _check(step, await _answer(program, step, begun.pop(step["await"], None) if "await" in step else None))


async def _check_schema(node: LocalNode, step: dict[str, Any]) -> None:
    """Checks that an action's schema has all expected fields. Further fields differ between languages."""
    actor, action = step["schema"].split(".")
    async with Client(node.grpc) as client:
        found = {each.name: each for each in await client.actors("conformance")}[actor].schemas
    told = next(each for each in found if each.action == action)
    for name in {"argument", "answer"} & step.keys():
        schema = json.loads(getattr(told, name) or "null")
        if schema and "$ref" in schema:
            schema = schema["$defs"][schema["$ref"].rpartition("/")[2]]
        assert _has(schema, step[name]), (step, schema)


async def _store(node: LocalNode, step: dict[str, Any]) -> None:
    """Writes an actor's state, as another release would have."""
    printed = {"@type": versioned_url(JSON_TYPE_URL, step["version"]), "value": step["value"]}
    async with Client(node.grpc) as client:
        await client.state.swap("conformance", step["store"], printed)


async def _expire(node: LocalNode, step: dict[str, Any]) -> None:
    async with Client(node.grpc) as client:
        operations = [Operation("put", ("expiring", True))]
        await client.state.update("conformance", step["expire"], "LWWMap", operations, ttl=1)


async def _check_stored(node: LocalNode, step: dict[str, Any]) -> None:
    async with Client(node.grpc) as client:
        state = (await client.state.get("conformance", step["stored"])).value
    assert step["value"] == state, (step, state)
    assert step["version"] == state_version(state.type_url), (step, state.type_url)


async def _check_held(node: LocalNode, step: dict[str, Any]) -> None:
    """Waits until a durable call has failed for this reason, and checks that it is not a dead letter."""
    async with Client(node.grpc) as client, asyncio.timeout(ANSWER_TIMEOUT_S):
        calls = []
        while not calls:
            await asyncio.sleep(POLL_S)
            calls = [call for call in await client.kept_calls() if step["held"] in call.reason]
    assert "given up" != calls[0].phase, (step, calls)


_NODE_STEPS = {
    "schema": _check_schema,
    "store": _store,
    "stored": _check_stored,
    "held": _check_held,
    "expire": _expire,
}


def _has(found: Any, expected: Any) -> bool:
    if isinstance(expected, dict) and isinstance(found, dict):
        return all(name in found and _has(found[name], value) for name, value in expected.items())
    return bool(found == expected)


async def _until(program: Program, step: dict[str, Any]) -> None:
    """Repeats a command until it gives what is expected."""
    found, expected = "no answer", _sorted(step["until"])
    try:
        async with asyncio.timeout(ANSWER_TIMEOUT_S):
            while found != expected:
                await asyncio.sleep(POLL_S)
                found = _sorted((await program.ask(_command(step))).get("gives"))
    except TimeoutError:
        raise AssertionError((step, found)) from None


async def count(program: Program, actor: str, is_over: asyncio.Event, name: str = "count", pause_s: float = 0.0) -> int:
    """Increments a counter until `is_over` is set, with operation ids prefixed by `name`. Returns the count."""
    done = 0
    call = {"do": "call", "actor": actor, "action": "do", "argument": [["increment", 1]], "again": PASSING}
    while not is_over.is_set():
        done += 1
        found = await _answer(program, {**call, "operation_id": f"{name}-{done}"}, None)
        assert "gives" in found, found
        await asyncio.sleep(pause_s)
    return done


async def _get(program: Program, key: str) -> Any:
    """Reads a state, retrying while the node restarts."""
    return await _answer(program, {"do": "get", "key": key, "again": PASSING}, None)


async def _answer(program: Program, step: dict[str, Any], begun: asyncio.Future[dict[str, Any]] | None) -> Any:
    async with asyncio.timeout(ANSWER_TIMEOUT_S):
        found = await (begun or program.ask(_command(step)))
        while "fails" in found and found["fails"]["code"] in step.get("again", ()):
            await asyncio.sleep(POLL_S)
            found = await program.ask(_command(step))
    return found


async def passes(command: Sequence[str], folder: Path) -> list[str]:
    """Runs all cases with a program on a new node, and returns one message per failure."""
    node = NurseryNode("sdk", folder, cluster=secrets.token_hex(4), arguments=("--discovery", "none"))
    await node.start()
    program = None
    try:
        program = await Program.start(command, node.grpc)
        failures = [failure for name, steps in cases() if (failure := await _failure(program, node, name, steps))]
        code = await program.end()
        return failures + ([f"the program ended with {code}"] if code else [])
    finally:
        if program is not None:
            await program.kill()
        await node.stop()


async def _failure(program: Program, node: LocalNode, name: str, steps: list[dict[str, Any]]) -> str:
    try:
        await run_case(program, node, steps)
    except (AssertionError, TimeoutError) as error:
        print("FAILED ", name)
        return f"{name}: {type(error).__name__} {error}"
    print("ok     ", name)
    return ""


def _command(step: dict[str, Any]) -> dict[str, Any]:
    told = ("gives", "fails", "as", "again")
    return {name: _written_out(value) for name, value in step.items() if name not in told}


def _written_out(value: Any) -> Any:
    """Expands each `{"repeat": N}` in a value to a string of N characters."""
    match value:
        case {"repeat": int(count)}:
            return "x" * count
        case list():
            return [_written_out(item) for item in value]
    return value


def _check(step: dict[str, Any], found: dict[str, Any]) -> None:
    if "allows" in step:
        assert "gives" in found, (step, found)
        claims = found["gives"].split(".")[1]
        said = json.loads(base64.urlsafe_b64decode(claims + "=="))
        assert step["allows"] == {name: said[name] for name in step["allows"]}, (step, said)
        return
    if "gives" in step:
        assert "gives" in found, (step, found)
        assert _sorted(_written_out(step["gives"])) == _sorted(found["gives"]), (step, found)
        return
    if "fails" not in step:
        assert "gives" in found, (step, found)
        return
    assert "fails" in found, (step, found)
    for name, said in step["fails"].items():
        told = found["fails"][name]
        assert said in told if name == "message" else said == told, (step, found)


def _sorted(value: Any) -> Any:
    """Sorts a list, because the order of set elements differs between languages."""
    return sorted(value, key=json.dumps) if isinstance(value, list) else value

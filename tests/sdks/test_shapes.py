"""A value of `sdks/conformance/shapes.toml` keeps its meaning when another SDK changes the field beside it."""

import asyncio
from fnmatch import fnmatchcase
from itertools import product
from typing import NamedTuple

from crdtmesh.sdk import CallError, Client
from tests.e2e.cli import eventually
from tests.e2e.conftest import nodes
from tests.sdks.payment_hosts import serving
from tests.sdks.shape_hosts import SHAPES, build_hosts

__all__ = ["nodes"]


class Cell(NamedTuple):
    """One instance: a shape that `writer` stores, and that `reader` rewrites."""

    shape: str
    store: str
    writer: str
    reader: str

    def matches(self, pattern):
        return fnmatchcase(f"{self.store} {self.writer} {self.reader}", pattern)

    async def call(self, client, action):
        """Returns the result, or the error of a turn that the host has failed."""
        name = f"{list(SHAPES).index(self.shape)}-{self.store}-{self.writer}-{self.reader}"
        template = f"{self.store}-{SHAPES[self.shape]['kind']}"
        argument = [self.shape] if action == "write" else []
        try:
            return await client.invoke("shapes", name, action, *argument, parent=template)
        except CallError as error:
            if error.outcome != "not_applied":
                raise
            return error

    def fault(self, written, bumped, shown):
        """Returns what the table does not allow in the results of the three actions, or None."""
        shape = SHAPES[self.shape]
        refusal = next((each for each in (written, bumped) if isinstance(each, CallError)), None)
        if refusal and not any(map(self.matches, shape.get("refused", []))):
            return f"refused: {refusal}"
        if isinstance(written, CallError):
            return None
        allowed = [written, *(value for pattern, value in shape.get("becomes", {}).items() if self.matches(pattern))]
        if shown not in [[value, 1 if refusal else 2] for value in allowed]:
            return f"{written} became {shown}"
        return None


async def call_each(client, address, commands, cells, action):
    """Runs the host of each language in turn, and calls the action of its cells. Returns the results by cell."""
    role, results = "reader" if action == "bump" else "writer", {}

    async def has_no_host():
        return not (await client.status()).hosts

    for language, command in commands.items():
        own = [cell for cell in cells if getattr(cell, role) == language]
        async with serving(*command, role, address, stderr=asyncio.subprocess.DEVNULL):  # hosts log each refusal
            results |= zip(own, await asyncio.gather(*(cell.call(client, action) for cell in own)), strict=True)
        assert await eventually(has_no_host)
    return results


async def test_each_shape_is_unchanged_refused_or_narrowed_as_documented(typescript, nodes, tmp_path):
    commands = build_hosts(tmp_path, typescript)
    cells = [Cell(*each) for each in product(SHAPES, ("own", "map"), commands, commands) if each[2] in SHAPES[each[0]]]
    node = await nodes.start("north")

    async with Client(node.grpc, timeout=90) as client, asyncio.timeout(240):
        written = await call_each(client, node.grpc, commands, cells, "write")
        stored = [cell for cell in cells if not isinstance(written[cell], CallError)]
        bumped = await call_each(client, node.grpc, commands, stored, "bump")
        shown = await call_each(client, node.grpc, commands, stored, "show")

    faults = {cell: cell.fault(written[cell], bumped.get(cell), shown.get(cell)) for cell in cells}
    report = "\n".join(f"{' '.join(cell)}: {fault}" for cell, fault in faults.items() if fault)
    assert not report, report

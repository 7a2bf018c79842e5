"""The TypeScript compiler accepts the generated actor types, and rejects the calls that Python would reject."""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path

import pytest

from crdtmesh.sdk import Context, System, action
from crdtmesh.sdk.actors.schemas.typescript import declarations
from tests.interop.npm import needs_node, node
from tests.interop.typed import system

pytestmark = [pytest.mark.interop, needs_node]

# The compiler rejects the file unless each line after a @ts-expect-error has an error.
USE = """
import type { HomeAffairs, Item } from "./home";
export async function use(home: HomeAffairs): Promise<void> {
  const names: string[] = await home.shopping.add({ name: "milk" });
  const moved: Record<string, Item> = await home.shopping.move({ to: names[0] ?? "", how: "fast", when: null });
  for await (const item of home.shopping.follow()) moved[item.name] = item;
  const total: number = await home["Cart/ann"].total();
  await home["spare part"].put(total);
  await home["spare part"].put();
  // @ts-expect-error
  await home.shopping.add({ name: 5 });
  // @ts-expect-error
  await home.shopping.move({ to: "here", how: "never" });
  // @ts-expect-error
  await home.shopping.remove("milk");
  // @ts-expect-error
  await home["Basket/ann"].total();
}
"""

USE_RESERVED = """
import type { SystemPromise } from "./reserved";
export async function use({ limits }: SystemPromise): Promise<number | undefined> {
  await limits.delete(1);
  await limits.keep({ size: 1 });
  return (await limits.new(2)).latest?.new;
}
"""

reserved = System("promise")


@dataclass
class Record:
    new: int


@dataclass
class string:  # noqa: N801
    size: int


@reserved.actor("limits")
class Limits:
    @action
    def new(self, ctx: Context[None], new: int) -> dict[str, Record]:
        return {"latest": Record(new)}

    @action
    def delete(self, ctx: Context[None], this: int) -> None: ...

    @action
    def keep(self, ctx: Context[None], default: string) -> None: ...


def test_compiler_checks_the_arguments_and_results_of_actions(tmp_path: Path) -> None:
    (tmp_path / "home.ts").write_text(declarations(system))
    (tmp_path / "use.ts").write_text(USE)
    (tmp_path / "reserved.ts").write_text(declarations(reserved))
    (tmp_path / "use_reserved.ts").write_text(USE_RESERVED)

    # If the compiler finds an error, it exits with a failure, which fails the test.
    node("node_modules/typescript/bin/tsc", "--noEmit", "--strict", "--target", "es2026", *tmp_path.glob("use*.ts"))

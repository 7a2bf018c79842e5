import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { test } from "node:test";
import { promisify } from "node:util";
import { launch, open, PYTHON, ROOT, startUp } from "./browser.js";
import { checkLayout } from "./layout.js";

/** 1,000 waiting jobs, 50 dead letters, and two reels with an event history. */
const MUCH = `
import asyncio, sys
from crdtmesh.sdk import Client
async def main(address):
    async with Client(address) as client:
        await asyncio.gather(*(client.submit("films", "render", "encode", f"film {n}") for n in range(1_001)))
        await asyncio.gather(*(client.submit("films", "render", "bill", f"{'studio' if n % 5 else 'cinema'} {n}") for n in range(50)))
        for n in range(45):
            await client.invoke("films", "first", "cut", f"scene {n + 1}", parent="reel")
        await client.invoke("films", "second", "cut", "titles", parent="reel")
asyncio.run(main(sys.argv[1]))
`;

/** 100 dead letters between two that have expired, so that the first request of a bulk retry has one in any order. */
const EXPIRED = `
import asyncio, sys
from crdtmesh.sdk import Client
async def expire(client, total):
    await client.send("films", "render", "bill", "cinema", expires=0.1)
    while sum(call.phase == "given up" for call in await client.kept_calls()) < total:
        await asyncio.sleep(0.1)
async def main(address):
    async with Client(address) as client:
        await expire(client, 1)
        jobs = await asyncio.gather(*(client.submit("films", "render", "bill", "studio") for _ in range(100)))
        await asyncio.gather(*(job.result() for job in jobs), return_exceptions=True)
        await expire(client, 102)
        await client.invoke("films", "render", "fill")
asyncio.run(main(sys.argv[1]))
`;

test("operators see counts, filter the work, read a traceback, retry in bulk, and read an event history", async (t) => {
  const [node, browser] = await Promise.all([startUp(t, "--name", "north", "--drain-timeout-s", "0", "--actors", "tests.page.films:system"), launch(t)]);
  await promisify(execFile)(PYTHON, ["-c", MUCH, node.grpc], { cwd: ROOT });
  const page = await open(t, browser, `http://${node.http}/mesh/ui/#warnings`, { viewport: { width: 1360, height: 1000 } });
  const button = (name) => page.getByRole("button", { name, exact: true });
  const picture = (name) => process.env.PICTURES && page.screenshot({ path: `${process.env.PICTURES}/${name}.png`, fullPage: true });

  await page.getByText("50 dead letters for films/render bill").waitFor();
  await picture("warnings");
  await page.getByRole("link", { name: "Show the work" }).click();
  await button("1,000 waiting").waitFor();
  await button("1 running of films/render encode").click();
  await page.getByRole("group", { name: "1 calls" }).waitFor();
  await button("50 dead letters").click();
  await page.getByRole("group", { name: "50 calls" }).waitFor();
  assert.match(await page.getByRole("region", { name: "Traceback" }).innerText(), /films\.py", line \d+, in bill\n +raise ValueError/);
  await page.getByRole("definition").getByText("north", { exact: true }).waitFor();
  await picture("work");

  await page.getByRole("searchbox").fill("cinema 45");
  await page.getByRole("button", { name: /bill cinema 45/ }).click();
  const phone = await open(t, browser, page.url(), { viewport: { width: 360, height: 740 }, deviceScaleFactor: 2 });
  await phone.getByRole("definition").getByText("cinema 45", { exact: true }).waitFor();
  await phone.locator(".row[aria-current=true]").getByText("bill cinema 45").waitFor();
  await phone.getByRole("region", { name: "Traceback" }).waitFor();
  await checkLayout(phone, "dead-letters-phone");
  const { calls: [unshown] } = await (await fetch(`http://${node.http}/mesh/v1/kept-calls?kind=job&offset=1040`)).json();
  await phone.goto(`http://${node.http}/mesh/ui/#calls?${new URLSearchParams({ kind: "job", id: unshown.id })}`);
  await phone.getByRole("definition").getByText(unshown.argument, { exact: true }).waitFor();
  await phone.goto(`http://${node.http}/mesh/ui/#calls?phase=running&id=unknown`);
  await phone.getByRole("heading", { name: "Not listed" }).waitFor();
  assert.deepEqual(phone.faults, []);
  await phone.close();

  await fetch(`http://${node.http}/mesh/v1/actors/films/render/fill`, { method: "POST", headers: { "Content-Type": "application/json" } });
  await page.getByRole("searchbox").fill("cinema");
  await button("Retry all matching dead letters…").click();
  await button("Retry 10 dead letters").click();
  await page.getByText("Retried 10 of 10.").waitFor();
  await button("40 dead letters").waitFor();
  await page.getByRole("searchbox").fill("");
  await button("Retry all matching dead letters…").click();
  await button("Retry 40 dead letters").click();
  await button("0 dead letters").waitFor();
  await page.getByRole("link", { name: "Warnings" }).click();
  await page.getByText("All is well").waitFor();

  await page.getByRole("link", { name: "State" }).click();
  await button("second scenes: 1, last: titles").waitFor();
  await page.getByRole("heading", { name: "reel/first" }).waitFor();
  const history = page.getByRole("region", { name: "Event history" });
  await history.getByText("26 to 45 of 45").waitFor();
  assert.match(await history.getByRole("row").first().innerText(), /^45\s+SceneCut.*scene: scene 45$/s);
  await picture("history");
  await button("Older").click();
  await history.getByText("6 to 25 of 45").waitFor();
  assert.doesNotMatch(await page.locator("main").innerText(), /@type|\x1f/);

  await button("second scenes: 1, last: titles").click();
  await page.reload();
  await page.getByRole("heading", { name: "reel/second" }).waitFor();
  await page.goBack();
  await page.getByRole("heading", { name: "reel/first" }).waitFor();
  await page.getByRole("link", { name: "Actors" }).click();
  await page.getByRole("button", { name: /^films\/render/ }).click();
  assert.equal(new URL(page.url()).hash, "#actors?actor=films/render");
  await page.reload();
  await page.getByRole("heading", { name: "render" }).waitFor();
  assert.deepEqual(page.faults, []);
});

test("a bulk retry goes on after a dead letter that the node refuses", async (t) => {
  const [node, browser] = await Promise.all([startUp(t, "--drain-timeout-s", "0", "--actors", "tests.page.films:system"), launch(t)]);
  await promisify(execFile)(PYTHON, ["-c", EXPIRED, node.grpc], { cwd: ROOT });
  const page = await open(t, browser, `http://${node.http}/mesh/ui/#calls`, { viewport: { width: 1360, height: 800 } });
  const button = (name) => page.getByRole("button", { name, exact: true });

  await button("102 dead letters").click();
  await button("Retry all matching dead letters…").click();
  await button("Retry 102 dead letters").click();
  await page.getByText(/expired.*Dead letters without such a problem are retried/).waitFor();
  await button("2 dead letters").waitFor();
  assert.deepEqual(page.faults, []);
});

test("an operator pauses an action and resumes it", async (t) => {
  const [node, browser] = await Promise.all([startUp(t, "--drain-timeout-s", "0", "--actors", "tests.page.films:system"), launch(t)]);
  const bill = () => promisify(execFile)(PYTHON, ["-m", "crdtmesh", "submit", "films/render", "bill", "studio", "--endpoint", node.grpc], { cwd: ROOT });
  await bill();
  const page = await open(t, browser, `http://${node.http}/mesh/ui/#calls`, { viewport: { width: 1360, height: 800 } });
  const button = (name) => page.getByRole("button", { name, exact: true });
  const paused = page.getByRole("region", { name: "Paused work" });

  await button("Pause films/render bill").click();
  await paused.getByRole("rowheader", { name: "films/render bill" }).waitFor();
  await bill();
  await button("1 waiting").waitFor();
  if (process.env.PICTURES) await page.screenshot({ path: `${process.env.PICTURES}/paused.png` });
  await page.setViewportSize({ width: 360, height: 740 });
  await checkLayout(page, "paused-phone");

  await button("Resume films/render bill").click();
  await paused.waitFor({ state: "detached" });
  await button("2 dead letters").waitFor();
  assert.deepEqual(page.faults, []);
});

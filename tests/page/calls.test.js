import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { test } from "node:test";
import { promisify } from "node:util";
import { launch, open, PYTHON, ROOT, startUp } from "./browser.js";

const HTML = '<b onclick="document.title=1">a"b</b>';

/** A job, a call that fails, and many that wait for an hour. */
const MUCH = `
import asyncio, sys
from crdtmesh.sdk import Client
async def main(address, text, count):
    async with Client(address) as client:
        await client.submit("films", "render", "encode", text, job_id=f"film {text} & 7/8")
        await client.send("films", "render", "bill", text, delay=0)
        await asyncio.gather(*(client.send("films", "render", "bill", f"later {n}", delay=3600) for n in range(int(count))))
asyncio.run(main(*sys.argv[1:]))
`;

test("operators retry and drop durable work, and readers only see it", async (t) => {
  const [node, browser] = await Promise.all([startUp(t, "--actors", "tests.page.films:system"), launch(t)]);
  const ask = (count) => promisify(execFile)(PYTHON, ["-c", MUCH, node.grpc, HTML, count], { cwd: ROOT });
  await ask(1);
  const call = (action) => fetch(`http://${node.http}/mesh/v1/actors/films/render/${action}`, { method: "POST", headers: { "Content-Type": "application/json" } });
  const page = await open(t, browser, `http://${node.http}/mesh/ui/#calls`);
  const row = (name) => page.getByRole("group").getByRole("button", { name });
  const button = (name) => page.getByRole("button", { name, exact: true });

  await row(/no paper for <b/).click();
  await page.getByText(`ValueError: no paper for ${HTML}`).first().waitFor();
  await button("Retry").click();
  await page.getByText("handler_error").first().waitFor(); // there is still no paper
  await call("fill");
  await button("Retry").click();
  await page.getByText("no longer listed").waitFor();

  await row(/^films\/render encode.*40.% sound$/).click();
  assert.equal(await page.getByRole("progressbar").getAttribute("value"), "0.4");
  await page.getByText(`crdtmesh job 'film ${HTML} & 7/8'`).waitFor();
  await call("end");
  await page.getByText("no longer listed").waitFor();

  await row(/later 0/).click();
  await button("Drop").click();
  await button("Drop permanently").click();
  await page.getByText("no longer listed").waitFor();
  await page.getByRole("searchbox").fill("schedule");
  await row(/films\/render report/).click();
  await page.getByText("0 6 * * * Europe/Berlin").waitFor();
  await button("Drop").click();
  await button("Drop permanently").click();
  await page.getByRole("status").getByText("declares this schedule").waitFor();

  await ask(1_000);
  await page.getByRole("searchbox").fill("");
  await page.getByRole("group", { name: "Pages" }).getByText("Page 1").waitFor();
  assert.ok((await page.locator(".row").count()) < 100, "only what can be seen is in the document");
  await button("Next").click();
  await page.getByText("Page 2").waitFor();
  const { calls: [last] } = await (await fetch(`http://${node.http}/mesh/v1/kept-calls?offset=1000`)).json();
  await page.getByRole("searchbox").fill(last.id);
  await page.getByRole("group", { name: "1 calls" }).waitFor();
  await page.getByRole("searchbox").fill("");
  await row(/later/).first().click();
  const told = await (await fetch(`http://${node.http}/mesh/v1/kept-calls`)).json();
  await page.route("**/kept-calls?*", (route) => route.fulfill({ json: { ...told, may_change: false } }));
  await button("Drop").waitFor({ state: "detached" });
  assert.equal(await page.title(), "crdtmesh");
  assert.deepEqual(page.faults, []);
});

import assert from "node:assert/strict";
import { test } from "node:test";
import { launch, open, startUp } from "./browser.js";

test("the State view lists by pages, searches by prefix, and watches only the selected key", async (t) => {
  const [node, browser] = await Promise.all([startUp(t), launch(t)]);
  const increment = (key) =>
    fetch(`http://${node.http}/mesh/v1/state/shop?${new URLSearchParams({ key })}`, {
      method: "POST",
      headers: { "Content-Type": "application/json" },
      body: JSON.stringify({ type: "GCounter", operations: [{ name: "increment", arguments: [1] }] }),
    }).then((response) => response.json());
  for (let number = 1000; number < 1450; number++) await increment(`order\x1f${number}`);
  await increment("order/144-notes");

  const page = await open(t, browser, "about:blank");
  const streams = [];
  page.on("request", (request) => request.url().includes("/v1/events") && streams.push(new URL(request.url()).searchParams));
  const button = (name) => page.getByRole("button", { name, exact: true });
  await page.goto(`http://${node.http}/mesh/ui/#state`);
  await page.getByRole("heading", { name: "order/1000" }).waitFor();
  for (const [label, first] of [["Next", "1200 1"], ["Next", "1400 1"], ["Previous", "1200 1"]]) {
    await button(label).click();
    await button(first).waitFor();
  }

  await page.getByLabel("Find a key").fill("order/144");
  await page.getByRole("group", { name: "11 entries" }).waitFor();
  await button("144-notes 1").waitFor();
  await button("1449 1").click();
  await page.reload(); // the selected key is not on the first page
  await page.locator(".whole").getByText("1", { exact: true }).waitFor();
  await increment("order\x1f1449");
  await page.locator(".whole").getByText("2", { exact: true }).waitFor();

  await page.getByLabel("Find a key").fill("invoice");
  await page.getByText("No key starts with this.").waitFor();
  assert.equal(streams.at(-1).get("entry_key"), "order\x1f1449");
  assert.deepEqual(streams.flatMap((query) => query.getAll("system")), []);
  assert.deepEqual(page.faults, []);
});

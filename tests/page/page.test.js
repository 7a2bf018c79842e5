import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { request } from "node:http";
import { createRequire } from "node:module";
import { before, test } from "node:test";
import { assertNoWarnings, launch, open, start } from "./browser.js";

const AXE = readFileSync(createRequire(import.meta.url).resolve("axe-core/axe.min.js"), "utf8");
const HTML = '<img src=x onerror="document.title=1"><script>document.title=2';

let address;
let browser;
before(async (t) => {
  [address, browser] = await Promise.all([start(t, "trial", "--no-open", "--port", "0"), launch(t)]);
});

const post = (path, body) =>
  fetch(new URL(`/mesh/v1/${path}`, address), { method: "POST", headers: { "Content-Type": "application/json" }, body: JSON.stringify(body) });

const box = (page, node) => page.getByRole("textbox", { name: `The note, as ${node} has it` });
const holds = (page, node, text) =>
  page.waitForFunction(([label, wanted]) => document.querySelector(`[aria-label="${label}"]`)?.value.includes(wanted),
    [`The note, as ${node} has it`, text]);

test("what is typed on both sides of a partition differs, and is merged when it heals", async (t) => {
  const page = await open(t, browser, address);
  await holds(page, "south", "Type here");

  await page.getByRole("button", { name: "Disconnect south" }).click();
  await page.locator(".cable.cut").nth(1).waitFor({ state: "attached" });
  await page.getByText("south is partitioned; the nodes notice in a few seconds").waitFor();
  await box(page, "north").press("ControlOrMeta+End");
  await box(page, "north").pressSequentially("milk");
  await box(page, "south").press("ControlOrMeta+Home");
  await box(page, "south").pressSequentially("eggs ");
  await holds(page, "west", "milk");
  await page.getByText("2 partitions").waitFor();
  await page.locator(".behind").filter({ hasText: /\d changes? to catch up/ }).first().waitFor();
  assert.equal(await page.locator("nav .count:not(.made)").count(), 0, "what the visitor has cut is no alarm");
  assert.ok(!(await box(page, "south").inputValue()).includes("milk"));
  assert.ok(!(await box(page, "north").inputValue()).includes("eggs"));

  const { listeners } = await (await fetch(new URL("/mesh/v1/status?node=north", address))).json();
  const [own] = listeners.filter((each) => /^http \d/.test(each)).map((each) => `http://${each.slice("http ".length)}/mesh/ui/`);
  const ownPage = await open(t, browser, own);
  await ownPage.locator(".node.silent").getByText("south", { exact: true }).waitFor();
  await ownPage.getByText(/at least .* events/).waitFor();
  await ownPage.getByRole("row", { name: /^south dead for .* last heard .*\d:\d\d/ }).waitFor();

  await page.getByRole("button", { name: "Heal everything" }).click();
  await Promise.all(["north", "south", "west"].flatMap((node) => [holds(page, node, "milk"), holds(page, node, "eggs ")]));
  const texts = await Promise.all(["north", "south", "west"].map((node) => box(page, node).inputValue()));
  assert.deepEqual(texts, Array(3).fill("eggs Type here, on both sides of a partition.\nmilk"));
  await page.getByText("one mesh").waitFor();
  await page.waitForFunction(() => !document.querySelector(".behind"));
  assert.deepEqual(page.faults, []);
});

const seat = (page, node) => page.getByRole("group", { name: `The seat, as ${node} has it` });
const pressSeat = (page, label, node) => page.getByRole("button", { name: `${label} the seat at ${node}`, disabled: false }).click();

test("the seat is booked once, and not at a node without a majority", async (t) => {
  const page = await open(t, browser, address);
  await pressSeat(page, "Book", "north");
  await seat(page, "south").getByText("booked at north").waitFor();
  await pressSeat(page, "Book", "west");
  await seat(page, "west").getByText(/Refused:.*booked at north/).waitFor();
  await pressSeat(page, "Free", "north");
  await seat(page, "south").getByText("free", { exact: true }).waitFor();

  await page.getByRole("button", { name: "Disconnect south" }).click();
  await seat(page, "south").getByText("no majority", { exact: true }).waitFor();
  await pressSeat(page, "Book", "south");
  await seat(page, "south").getByText("Not applied: no majority.").waitFor();
  await page.getByRole("button", { name: "Heal everything" }).click();
  await seat(page, "south").getByText("no majority", { exact: true }).waitFor({ state: "detached" });
  await page.getByText("one mesh").waitFor();
  assert.deepEqual(page.faults, []);
});

test("a job at a partitioned node waits on the Work page, and runs once when the partition heals", async (t) => {
  const page = await open(t, browser, address);
  const invoices = (node) => page.getByRole("group", { name: `The invoices, as ${node} has them` });
  await page.getByRole("button", { name: "Disconnect south" }).click();
  await page.getByRole("button", { name: "Queue an invoice at south" }).click();
  await invoices("south").getByText("1 unfinished job").waitFor();
  await page.getByRole("link", { name: "Work", exact: true }).click();
  await page.getByRole("button", { name: /^trial\/billing issue/ }).waitFor();

  await page.getByRole("link", { name: "Mesh" }).click();
  await invoices("north").getByText("0 issued").waitFor();
  await page.getByRole("button", { name: "Heal everything" }).click();
  await invoices("south").getByText("1 unfinished job").waitFor({ state: "detached" });
  await invoices("north").getByText("1 issued").waitFor();
  await page.getByText("one mesh").waitFor();
  assert.deepEqual(page.faults, []);
});

test("a booking whose reply is lost is shown as unknown, and its retry is no second booking", async (t) => {
  const page = await open(t, browser, address);
  const keys = [];
  let mayRetry;
  const isShown = new Promise((resolve) => (mayRetry = resolve));
  await page.route("**/seat/book?*", async (route) => {
    if (keys.push(route.request().headers()["idempotency-key"]) > 1) return isShown.then(() => route.continue());
    await route.fetch();
    return route.abort();
  });
  await pressSeat(page, "Book", "north");
  await seat(page, "north").getByText("Outcome unknown. Retrying with the same id").waitFor();
  mayRetry();
  await seat(page, "north").getByText("The retry has confirmed it.").waitFor();
  assert.equal(new Set(keys).size, 1);
  await pressSeat(page, "Free", "north");
  await seat(page, "west").getByText("free", { exact: true }).waitFor();
});

test("editors at two nodes write one document, and each goes on while the cable is cut", async (t) => {
  const page = await open(t, browser, `${address}#editor`);
  const paper = (node) => page.getByRole("textbox", { name: `The document at ${node}` });
  const reads = async (node, ...words) =>
    page.waitForFunction(([box, wanted]) => wanted.every((each) => box.value.includes(each)), [await paper(node).elementHandle(), words]);

  await paper("north").pressSequentially("milk");
  await reads("south", "milk");
  await page.locator(".cursors b").getByText("north").first().waitFor();
  await page.getByRole("button", { name: "Disconnect south" }).click();
  await paper("north").press("End");
  await paper("north").pressSequentially(", bread");
  await paper("south").press("Home");
  await paper("south").pressSequentially("eggs, ");
  await reads("west", "bread");
  assert.equal(await paper("south").inputValue(), "eggs, milk");
  await page.getByRole("button", { name: "Reconnect south" }).click();
  await Promise.all(["north", "south", "west"].map((node) => reads(node, "eggs, milk, bread")));
  await paper("west").press("ControlOrMeta+End");
  await paper("west").pressSequentially("\n=12*7\n");
  await reads("south", "=12*7 → 84");
  assert.deepEqual(page.faults, []);
});

/** Opens a view, and types at the end of a text box as soon as the box exists, before the browser has painted it. */
const typeOnOpening = (page, typing) =>
  page.evaluate(({ view, label, text }) => new Promise((resolve) => {
    new MutationObserver((_, observer) => {
      const box = document.querySelector(`[aria-label="${label}"]`);
      if (!box) return;
      observer.disconnect();
      box.focus();
      box.setSelectionRange(box.value.length, box.value.length);
      resolve(document.execCommand("insertText", false, text));
    }).observe(document.body, { childList: true, subtree: true });
    location.hash = view;
  }), typing);

for (const { view, labelAt } of [
  { view: "editor", labelAt: (node) => `The document at ${node}` },
  { view: "mesh", labelAt: (node) => `The note, as ${node} has it` },
]) {
  test(`what is typed while the ${view} view opens is kept`, async (t) => {
    const page = await open(t, browser, address);
    await holds(page, "north", "Type here");

    for (const text of ["first visit", "second visit"]) {
      await page.getByRole("link", { name: "Warnings" }).click();
      await page.waitForFunction(() => !document.querySelector("textarea"));
      await typeOnOpening(page, { view, label: labelAt("north"), text });
      const south = await page.getByRole("textbox", { name: labelAt("south") }).elementHandle();
      await page.waitForFunction(([box, wanted]) => box.value.includes(wanted), [south, text]);
    }
    assert.deepEqual(page.faults, []);
  });
}

test("a page of another site opens no document", async () => {
  const headers = { Connection: "Upgrade", Upgrade: "websocket", Origin: "http://elsewhere.example", "Sec-WebSocket-Version": 13, "Sec-WebSocket-Key": "c2l4dGVlbiBieXRlcy4uLg==" };
  const asked = request(new URL("/mesh/y/notes/page?node=north", address), { headers }).end();
  const status = await new Promise((resolve) => ["response", "upgrade"].forEach((name) => asked.on(name, ({ statusCode }) => resolve(statusCode))));
  assert.equal(status, 404);
  asked.destroy();
});

test("a value that is HTML is text, and runs nothing", async (t) => {
  await post(`state/trial?key=${encodeURIComponent(HTML)}`, { type: "ORSet", operations: [{ name: "add", arguments: [HTML] }] });
  const page = await open(t, browser, `${address}#state`);

  await page.getByRole("button", { name: HTML }).first().click();
  await page.getByRole("heading", { name: HTML, exact: true }).waitFor();
  await page.getByRole("listitem").filter({ hasText: HTML }).first().waitFor();
  assert.equal(await page.title(), "crdtmesh");
  assert.deepEqual(page.faults, []);
});

test("a value is changed by an operation, and shows on every node", async (t) => {
  const page = await open(t, browser, `${address}#state`);

  await page.getByRole("button", { name: /^shopping/ }).click();
  await page.getByRole("heading", { name: "shopping" }).waitFor();
  await page.getByLabel("element").fill("oat flakes");
  await page.getByRole("button", { name: "add", exact: true }).click();
  await page.waitForFunction(() => [...document.querySelectorAll(".sides > li")].filter((side) => side.textContent.includes("oat flakes")).length === 3);
  await page.getByText("all equal").waitFor();
  const past = (side) => page.locator(".past > div").nth(side);
  await past(1).getByText("oat flakes").waitFor();
  assert.ok(!(await past(0).textContent()).includes("oat flakes"));

  // No digit is lost on the way, there and back.
  const large = "1234567890123456789";
  await page.getByLabel("element").fill(large);
  await page.getByRole("button", { name: "add", exact: true }).click();
  await past(1).getByText(large).waitFor();
});

test("a hidden page closes its stream, and goes on where it was when it is shown", async (t) => {
  const page = await open(t, browser, address);
  await holds(page, "south", "");
  const isStream = (request) => request.url().includes("/mesh/v1/events");
  const hide = (isHidden) =>
    page.evaluate((value) => {
      Object.defineProperty(document, "hidden", { value, configurable: true });
      document.dispatchEvent(new Event("visibilitychange"));
    }, isHidden);

  await Promise.all([page.waitForEvent("requestfailed", isStream), hide(true)]);
  const [again] = await Promise.all([page.waitForEvent("request", isStream), hide(false)]);
  assert.match(new URL(again.url()).searchParams.get("after"), /south/);
});

test("an actor is called by a form of its parameters", async (t) => {
  const page = await open(t, browser, `${address}#actors`);
  const note = page.getByRole("region", { name: "note", exact: true });

  await page.getByRole("button", { name: /^trial\/note/ }).click();
  await note.getByLabel("before").fill("5");
  await note.getByLabel("after").fill("5");
  await note.getByRole("button", { name: "Call" }).click();
  await note.getByRole("status").getByText("sides of a partition").waitFor();

  await page.route("**/actors/trial/note/edit*", () => {}); // nobody answers
  await note.getByRole("button", { name: "Call" }).click();
  await note.getByRole("status").getByText("calling…", { exact: true }).waitFor();
  assert.deepEqual(page.faults, []);
});

test("values that were written at the same time are settled by a button", async (t) => {
  const page = await open(t, browser, `${address}#state`);
  await post("trial/cut", { node: "south" });
  for (const [node, colour] of [["north", "red"], ["south", "blue"]]) {
    const told = await post(`state/trial/colour?node=${node}`, { type: "MVRegister", operations: [{ name: "set", arguments: [colour] }] });
    assert.equal(told.status, 200);
  }
  await post("trial/heal", {});

  await page.getByRole("button", { name: /^colour/ }).click();
  await page.getByRole("button", { name: "Keep blue" }).click();
  await page.getByRole("button", { name: "Keep blue" }).waitFor({ state: "detached" });
  await page.locator(".whole").getByText("blue", { exact: true }).waitFor();
});

test("what was typed at a paused node is sent when it runs again, also after another view", async (t) => {
  const page = await open(t, browser, address);
  await holds(page, "west", "");
  await page.getByRole("button", { name: "Pause west" }).click();
  await page.getByRole("button", { name: "Resume west" }).waitFor();
  await box(page, "west").press("ControlOrMeta+End");
  await box(page, "west").pressSequentially("typed in vain?");
  await page.getByRole("link", { name: "Warnings" }).click();
  await box(page, "west").waitFor({ state: "detached" });
  await page.getByRole("link", { name: "Mesh" }).click();
  await page.getByRole("button", { name: "Resume west" }).click();
  await holds(page, "north", "typed in vain?");
});

test("an entry that is gone stays on the page, and can be written again", async (t) => {
  await post("state/trial/lamp", { type: "EWFlag", operations: [{ name: "enable" }] });
  const page = await open(t, browser, `${address}#state`);
  const act = async (operation) => {
    await page.getByRole("combobox", { name: "Operation" }).selectOption(operation);
    await page.getByRole("button", { name: operation, exact: true }).click();
  };
  await page.getByRole("button", { name: /^lamp/ }).click();
  await act("disable");
  await page.getByText("this entry no longer exists").waitFor();
  await page.getByRole("heading", { name: "lamp" }).waitFor();
  await act("enable");
  await page.locator(".whole").getByText("true").waitFor();
});

test("while the first node is down, another one is written to and called", async (t) => {
  const page = await open(t, browser, `${address}#state`);
  await page.getByRole("button", { name: /^shopping/ }).click();
  await post("trial/kill", { node: "north" });
  t.after(() => post("trial/heal", {}));
  await page.getByText("equal on 2 of 3").waitFor();
  await page.getByRole("link", { name: "Mesh" }).click();
  await page.getByText("one mesh; north is down").waitFor();
  await page.getByRole("link", { name: "State" }).click();
  await page.getByRole("button", { name: /^shopping/ }).click();
  await page.getByLabel("element").fill("candles");
  await page.getByRole("button", { name: "add", exact: true }).click();
  await page.locator(".whole").getByText("candles").waitFor();

  await page.getByRole("link", { name: "Actors" }).click();
  await page.getByRole("button", { name: /^trial\/till-south/ }).click();
  await page.getByRole("button", { name: "Call sell" }).click();
  await page.getByRole("status").getByText(/^\d+$/).waitFor();
});

test("every view is without violations of accessibility, light and dark, wide and on a phone", async (t) => {
  await post("state/trial/0%20long%20text", { type: "LWWRegister", operations: [{ name: "set", arguments: ["word ".repeat(2000)] }] });
  const page = await open(t, browser, address, { bypassCSP: true });
  for (const [width, colorScheme] of [[1400, "light"], [390, "dark"]]) {
    await page.setViewportSize({ width, height: 844 });
    await page.emulateMedia({ colorScheme, reducedMotion: "reduce" });
    for (const [view, sign] of [["mesh", ".node-card"], ["editor", ".paper"], ["state", ".sides li"], ["actors", ".actors .card"], ["warnings", ".wait, .warnings"]]) {
      await page.goto(`${address}#${view}`);
      await page.locator(sign).first().waitFor();
      await page.evaluate(AXE);
      const { violations } = await page.evaluate(() => globalThis.axe.run());
      assert.deepEqual(violations.map(({ id, nodes }) => [id, nodes.map((node) => node.html.slice(0, 200))]), [], `${view} ${width}`);
      assert.ok(await page.evaluate(() => document.documentElement.scrollWidth <= innerWidth), `${view} scrolls sideways at ${width}`);
    }
  }
});

// The invoice's job fails at a partitioned node by design.
test("only the injected faults have caused warnings", () => assertNoWarnings(address, "billing.*issue"));

// What a trial's page shows and keeps while its nodes are cut off, paused or killed.

import assert from "node:assert/strict";
import { afterEach, before, test } from "node:test";
import { launch, open, start, stop } from "./browser.js";

let address;
let browser;
before(async (t) => {
  [address, browser] = await Promise.all([start(t, "trial", "--no-open", "--port", "0"), launch(t)]);
});
afterEach(() => post("trial/heal", {}));

const NODES = ["north", "south", "west"];
const post = (path, body) =>
  fetch(new URL(`/mesh/v1/${path}`, address), { method: "POST", headers: { "Content-Type": "application/json" }, body: JSON.stringify(body) });
const set = (key, node, value) => post(`state/trial/${key}?node=${node}`, { type: "LWWRegister", operations: [{ name: "set", arguments: [value] }] });
const press = (page, name) => page.getByRole("button", { name, exact: true, disabled: false }).click();
const box = (page, node) => page.getByRole("textbox", { name: `The note, as ${node} has it` });
const holds = async (page, node, text) => page.waitForFunction(([found, wanted]) => found.value.includes(wanted), [await box(page, node).elementHandle(), text]);

async function typeAtBothEnds(page, node, first, last) {
  await box(page, node).press("ControlOrMeta+Home");
  await box(page, node).pressSequentially(first);
  await box(page, node).press("ControlOrMeta+End");
  await box(page, node).pressSequentially(last);
}

test("a number is shown with all of its digits", async (t) => {
  await set("place", "north", { lat: 52.520008, drift: 0.0004, visits: 1234567.891234 });
  const page = await open(t, browser, `${address}#state?system=trial&key=place`);
  for (const text of ["52.520008", "0.0004", "1234567.891234"]) await page.locator(".whole").getByText(text, { exact: true }).waitFor();
});

test("edits at both ends of the note, at a paused node and at another, do not double it", async (t) => {
  const page = await open(t, browser, address);
  await holds(page, "south", "Type here");
  const note = await box(page, "south").inputValue();
  await press(page, "Pause south");
  await page.getByRole("button", { name: "Resume south" }).waitFor();
  await typeAtBothEnds(page, "south", "1", "2");
  await typeAtBothEnds(page, "north", "3", "4");
  await holds(page, "west", "4");
  await press(page, "Resume south");
  for (const node of NODES) for (const digit of "1234") await holds(page, node, digit);
  for (const node of NODES) assert.equal((await box(page, node).inputValue()).replace(/\d/g, ""), note);
  assert.deepEqual(page.faults, []);
});

test("the cursor stays where it was when edits arrive before it and behind it", async (t) => {
  const page = await open(t, browser, address);
  await holds(page, "south", "Type here");
  await press(page, "Disconnect south");
  await typeAtBothEnds(page, "north", "<", ">");
  await holds(page, "west", ">");
  await box(page, "south").evaluate((found) => {
    found.focus();
    found.selectionStart = found.selectionEnd = found.value.indexOf("here");
  });
  await post("trial/heal", {});
  for (const sign of "<>") await holds(page, "south", sign);
  assert.match(await box(page, "south").evaluate((found) => found.value.slice(found.selectionStart)), /^here/);
});

test("an edit whose response is lost is stored once, and a refusal ends when the seat is freed", async (t) => {
  const page = await open(t, browser, address);
  await holds(page, "south", "Type here");
  await page.route("**/note/edit*", async (route) => (await route.fetch(), route.abort()), { times: 1 });
  await box(page, "south").press("ControlOrMeta+End");
  await page.keyboard.insertText("hello");
  await holds(page, "north", "hello");
  await page.keyboard.insertText("!");
  await holds(page, "north", "!");
  assert.deepEqual((await box(page, "north").inputValue()).match(/hello!?/g), ["hello!"]);

  await press(page, "Book the seat at north");
  await page.getByRole("group", { name: "The seat, as west has it" }).getByText("booked at north").waitFor();
  await press(page, "Book the seat at west");
  await page.getByText("Refused:").waitFor();
  await press(page, "Free the seat at north");
  await page.getByText("Refused:").waitFor({ state: "detached" });
});

test("a key or a job that only a disconnected node has is found by its URL, and a refusal ends with the partition", async (t) => {
  const page = await open(t, browser, address);
  await press(page, "Disconnect south");
  await page.getByRole("region", { name: "south", exact: true }).getByText("not current").waitFor();
  await press(page, "Disconnect west");
  // Until then, a booking may be forwarded and end as unknown, and a further fault would hide its refusal.
  for (const node of ["south", "west"]) await page.getByRole("group", { name: `The seat, as ${node} has it` }).getByText("no majority").waitFor();
  await set("only", "south", "at the southern till");
  await press(page, "Book the seat at south");
  await page.getByText("Not applied: no majority.").waitFor();
  for (const node of ["south", "west"]) await press(page, `Queue an invoice at ${node}`);

  await page.getByRole("group", { name: "The invoices, as west has them" }).getByRole("link", { name: "1 unfinished job" }).click();
  await page.getByRole("button", { name: /^trial\/billing issue/ }).click();
  const other = await open(t, browser, page.url());
  await other.getByRole("region", { name: "trial/billing issue" }).getByRole("button", { name: "Drop" }).waitFor();
  assert.equal(await other.getByRole("combobox", { name: "Work known to" }).inputValue(), "west");

  await other.goto(`${address}#state?system=trial&key=only&type=LWWRegister`);
  await other.getByText("north does not have this entry").waitFor();
  await other.getByRole("combobox", { name: "Copy of" }).selectOption("south");
  await other.locator(".whole").getByText("at the southern till").waitFor();

  await page.getByRole("link", { name: "Mesh" }).click();
  await press(page, "Heal everything");
  await page.getByText("Not applied: no majority.").waitFor({ state: "detached" });
  assert.deepEqual([...page.faults, ...other.faults], []);
});

test("the browser asks before it drops what was typed at a killed node, whose restart is no second writer", async (t) => {
  await set("sign", "south", "open");
  const page = await open(t, browser, `${address}#editor`);
  const paper = page.getByRole("textbox", { name: "The document at south" });
  await page.evaluate(() => new Promise((resolve) => {
    const socket = new WebSocket(`ws://${location.host}/mesh/y/notes/page?node=south`);
    socket.onmessage = resolve;
    globalThis.closeCode = new Promise((closed) => (socket.onclose = (event) => closed(event.code)));
  }).then(() => {}));
  await press(page, "Kill south");
  await page.getByRole("button", { name: "Start south" }).waitFor();
  assert.equal(await page.evaluate(() => globalThis.closeCode), 1013);
  await paper.pressSequentially("unsent");
  const asked = page.waitForEvent("dialog");
  await page.close({ runBeforeUnload: true });
  assert.equal((await asked).type(), "beforeunload");
  await (await asked).dismiss();

  await page.getByRole("link", { name: "Warnings" }).click();
  await page.locator("code").getByText(/^crdtmesh members remove south --endpoint 127\.0\.0\.1:\d+$/).first().waitFor();
  await post("trial/start", { node: "south" });
  await page.goto(`${address}#state?system=trial&key=sign`);
  await page.getByText("all equal").waitFor();
  assert.deepEqual(await page.locator(".sides").getByText("written by").allInnerTexts(), Array(3).fill("written by south"));
});

test("the views say that no node answers, and a node that starts alone is not shown as current", async (t) => {
  const page = await open(t, browser, address);
  for (const node of NODES) await press(page, `Kill ${node}`);
  for (const view of ["State", "Actors", "Work"]) {
    await page.getByRole("link", { name: view, exact: true }).click();
    await page.getByText("No node answers.").waitFor();
  }
  await page.getByRole("link", { name: "Warnings" }).click();
  await page.getByText("does not answer").nth(2).waitFor();
  assert.equal(await page.locator(".warnings li").count(), 3);
  await page.getByRole("link", { name: "Mesh" }).click();
  await press(page, "Start north");
  await page.getByRole("region", { name: "north", exact: true }).getByText("not current").waitFor();
  assert.deepEqual(page.faults, []);
});

test("an open tab reconnects to the next trial, which shows its endpoints, a table and a stream", async (t) => {
  const page = await open(t, browser, address);
  const old = await page.locator(".endpoint").first().innerText();
  assert.match(old, /^127\.0\.0\.1:\d+$/);
  await stop(address);
  await page.getByText("no connection").waitFor();
  assert.equal(await start(t, "trial", "--no-open", "--port", new URL(address).port), address);
  await page.getByText("no connection").waitFor({ state: "detached" });
  await page.getByRole("link", { name: "State" }).click();
  for (const name of ["trees 12 rows", "soil 6 records"]) await page.getByRole("button", { name }).waitFor();
  assert.deepEqual(page.faults, []);
});

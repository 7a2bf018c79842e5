// Tables, streams and typed values in the State view. All cases share one node.

import assert from "node:assert/strict";
import { before, test } from "node:test";
import { launch, open, startUp } from "./browser.js";
import { checkLayout } from "./layout.js";

let address;
let browser;
before(async (t) => {
  const [node, launched] = await Promise.all([startUp(t, "--name", "south"), launch(t)]);
  [address, browser] = [`http://${node.http}/mesh/ui/`, launched];
});

const MARKUP = '<img src=x onerror="document.title=1">';
const url = (path) => new URL(`/mesh/v1/${path}`, address);
const get = async (path) => (await fetch(url(path))).text();
async function post(path, body) {
  const response = await fetch(url(path), { method: "POST", headers: { "Content-Type": "application/json" }, body: JSON.stringify(body) });
  assert.equal(response.status, 200, await response.text());
}
const write = (name, rows) =>
  post("state/depot?parent=sites", { updates: rows.map((row) => ({ key: String(row.id), type: "Row", operations: [{ name, arguments: [row] }] })) });
const press = (page, name) => page.getByRole("button", { name, exact: true, disabled: false }).click();
const keysAre = (page, ...keys) =>
  page.waitForFunction((wanted) => `${[...document.querySelectorAll("[aria-busy=false] tbody th")].map((each) => each.textContent)},`.startsWith(`${wanted},`), keys);

async function checkLayouts(page, name) {
  for (const [width, colorScheme] of [[390, "dark"], [1280, "light"]]) {
    await page.setViewportSize({ width, height: 800 });
    await page.emulateMedia({ colorScheme });
    await page.evaluate(() => Promise.allSettled(document.getAnimations().map((each) => each.finished)));
    await checkLayout(page, `${name}-${width}`);
  }
}

test("a table is sorted, filtered, paged, followed and edited", async (t) => {
  const serial = JSON.rawJSON("9223372036854775807");
  await write("insert", Array.from({ length: 220 }, (_, at) => ({ id: at + 1, built: 1900 + at, code: "10115", area: JSON.rawJSON("4.0"), serial, note: at ? "" : MARKUP })));
  await post("state/depot/yard", { type: "Text", operations: [{ name: "set", arguments: ["open"] }] });
  const page = await open(t, browser, `${address}#state?system=depot`);
  await page.getByRole("group", { name: "1 entries" }).getByText("yard").waitFor(); // it follows more than a page of rows
  await press(page, "sites 220 rows");
  const form = page.locator(".row-form");

  await t.test("its rows have columns with exact values, in the order of their keys", async () => {
    await keysAre(page, 1, 2, 3);
    assert.deepEqual(await page.getByRole("columnheader").allInnerTexts(), ["id", "area", "built", "code", "note", "serial"]);
    assert.deepEqual(await page.locator("tbody tr").first().locator("td").allInnerTexts(), ["4.0", "1900", "10115", MARKUP, "9223372036854775807"]);
  });

  await t.test("a later page of a sorted result shows changes", async () => {
    await press(page, "built");
    await press(page, "built");
    await keysAre(page, 220, 219);
    await press(page, "Next");
    await keysAre(page, 170, 169);
    await write("update", [{ id: 170, built: 1800 }]);
    await keysAre(page, 169, 168);
  });

  await t.test("a filter's value has the type of its column", async () => {
    const filter = async (field, operator, value) => {
      await page.getByRole("combobox", { name: "Field" }).selectOption(field);
      await page.getByRole("combobox", { name: "Operator" }).selectOption(operator);
      await page.getByRole("textbox", { name: "Value" }).fill(value);
      await press(page, "Filter");
    };
    await filter("code", "=", "10115");
    await keysAre(page, 220, 219);
    await filter("built", "<", "soon");
    await page.getByText("built: expected a number, got soon").waitFor();
    await filter("built", "<", "1905");
    await keysAre(page, 5, 4, 3, 2, 1, 170);
  });

  await t.test("the form keeps the key, the types and concurrent edits", async () => {
    await press(page, "2");
    assert.equal(await form.getByLabel("id", { exact: true }).isEditable(), false);
    await form.getByLabel("code").fill("20095");
    await form.getByLabel("area").fill("5");
    await write("update", [{ id: 2, note: "elsewhere" }]);
    await press(page, "Save");
    await page.getByRole("cell", { name: "20095" }).waitFor();
    assert.match(await get("tables/depot/sites?key=2"), /\{"area":5\.0,"built":1901,"code":"20095","id":2,"note":"elsewhere","serial":9223372036854775807\}/);
  });

  await t.test("a deletion asks first, and a row can be added", async () => {
    await press(page, "Delete…");
    await checkLayouts(page, "table");
    assert.match(await get("tables/depot/sites?key=2"), /20095/);
    await press(page, "Delete the row");
    await keysAre(page, 5, 4, 3, 1);
    await press(page, "Add a row");
    await form.getByLabel("id", { exact: true }).fill("500");
    await form.getByLabel("built").fill("1904");
    await press(page, "Insert");
    await keysAre(page, 500, 5);
  });

  await t.test("a row's URL has the key as it is shown, and a year has no separator", async () => {
    await page.goto(`${address}#state?system=depot&key=sites/120`);
    await page.locator(".whole").getByText("2019", { exact: true }).waitFor();
    await press(page, "Edit it in its table");
    assert.equal(await form.getByLabel("built").inputValue(), "2019");
  });

  await t.test("keys of both numbers and text go by their text", async () => {
    await write("insert", [{ id: "0a", built: 1 }]);
    await keysAre(page, "0a", 1, 10);
  });
  assert.deepEqual(page.faults, []);
});

test("an empty decimal or time is null, and empty text stays text", async (t) => {
  const row = { id: 1, price: "9.50", at: "2030-01-31T08:00:00Z", code: "10115", tip: null };
  const formats = { price: "decimal", at: "time", tip: "decimal" };
  await post("state/inn?parent=bills", { formats, updates: [{ key: "1", type: "Row", operations: [{ name: "insert", arguments: [row] }] }] });
  const page = await open(t, browser, `${address}#state?system=inn`);
  await press(page, "bills 1 row");
  await press(page, "1");
  for (const [name, text] of Object.entries({ price: "", at: " ", code: "", tip: "0.10" })) {
    await page.locator(".row-form").getByLabel(name, { exact: true }).fill(text);
  }
  await press(page, "Save");
  await page.getByText("Saved.").waitFor();
  assert.deepEqual(JSON.parse(await get("tables/inn/bills?key=1")).rows, [{ id: 1, price: null, at: null, code: "", tip: "0.10" }]);
  assert.deepEqual(page.faults, []);
});

test("a stream is listed, and its latest records are followed", async (t) => {
  await post("streams/farm/soil", { records: Array.from({ length: 6 }, (_, at) => ({ key: "north", value: { moisture: 31.5 - at } })) });
  const page = await open(t, browser, `${address}#state?system=farm`);
  await page.getByText("No other entries.").waitFor();
  await press(page, "soil 6 records");
  await page.getByText("The latest 6 records.").waitFor();
  await post("streams/farm/soil", { records: [{ key: MARKUP, value: { count: JSON.rawJSON("9007199254740993") } }] });
  await page.getByText("The latest 7 records.").waitFor();
  assert.deepEqual((await page.locator("tbody tr").first().locator("td").allInnerTexts()).slice(1), [MARKUP, "count: 9007199254740993", "south"]);
  await checkLayouts(page, "stream");
  assert.deepEqual(page.faults, []);
});

test("an operation takes digits as a Text's text, and refuses a number that is too large", async (t) => {
  await post("state/shop/sign", { type: "Text", operations: [{ name: "set", arguments: ["open"] }] });
  const page = await open(t, browser, `${address}#state?system=shop&key=sign`);
  const set = async (text) => {
    await page.getByRole("combobox", { name: "Operation" }).selectOption("set");
    await page.locator("form.operation input").fill(text);
    await press(page, "set");
  };
  await set("2024");
  await page.locator(".whole").getByText("2024").waitFor();
  await post("state/shop/colour", { type: "LWWRegister", operations: [{ name: "set", arguments: ["green"] }] });
  await page.goto(`${address}#state?system=shop&key=colour`);
  await page.getByRole("heading", { name: "colour" }).waitFor();
  await set("1e400");
  await page.getByText("This number is too large.").waitFor();
});

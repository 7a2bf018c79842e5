// The example shop on three real nodes.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { test } from "node:test";
import { assertNoWarnings, launch, open, startModule } from "./browser.js";

const AXE = readFileSync(createRequire(import.meta.url).resolve("axe-core/axe.min.js"), "utf8");

/** Sells one item, and returns the till's message. */
async function sell(till, product, card = "good") {
  await till.getByLabel("Card").selectOption(card);
  await till.getByRole("button", { name: `Sell ${product}` }).click();
  return till.locator("#message:is(.good, .bad)").textContent();
}

const showsLeft = (till, product, count) => till.locator(`#product-${product}`).getByText(`${count} left`, { exact: true }).waitFor();

async function picture(page, name) {
  if (process.env.PICTURES) await page.screenshot({ path: `${process.env.PICTURES}/shop-${name}.png`, fullPage: true });
}

test("the shop", async (t) => {
  const address = await startModule(t, "crdtmesh.examples.shop", "--port", "0");
  const browser = await launch(t);
  const page = await open(t, browser, address, { viewport: { width: 1280, height: 860 } });
  const tills = ["north", "south", "west"].map((name) => page.frameLocator(`iframe[title=${name}]`));
  const [north, south, west] = tills;
  const connect = (name, isOnline) =>
    Promise.all([page.waitForResponse(/network\//), page.getByLabel(`Connect ${name}`).setChecked(isOnline)]);
  for (const till of tills) await showsLeft(till, "cake", 1);

  await t.test("a payment is retried, and a declined item returns to the stock", async () => {
    await sell(west, "tea", "flaky");
    await sell(west, "tea", "declined");
    await south.locator("#orders .paid").waitFor();
    await south.locator("#orders .cancelled").waitFor();
    await showsLeft(south, "tea", 11);
  });

  await t.test("only one of two partitioned tills sells the last item", async () => {
    await connect("north", false);
    await connect("south", false);
    // South has never sold coffee, so it sells from the share that it got when it opened.
    assert.equal(await sell(south, "coffee"), "Sold one coffee.");
    const messages = await Promise.all([sell(north, "cake"), sell(south, "cake")]);
    assert.deepEqual(messages.sort(), ["Not sold: an unreachable till holds the rest.", "Sold one cake."]);
    await picture(page, "partitioned");
  });

  await t.test("offline sales are paid once after the partition", async () => {
    await connect("north", true);
    await connect("south", true);
    for (const till of tills) {
      await till.locator("#takings").getByText("€19.70").waitFor();
      await showsLeft(till, "cake", 0);
    }
    assert.equal(await sell(south, "cake"), "Sold out.");
    assert.deepEqual(page.faults, []);
    await picture(page, "healed");
  });

  await t.test("a till is accessible and fits on a phone", async () => {
    const phone = await open(t, browser, `${address}west/`, { viewport: { width: 360, height: 700 }, colorScheme: "dark" });
    await showsLeft(phone, "cake", 0);
    await picture(phone, "phone");
    await phone.evaluate(AXE);
    const { violations } = await phone.evaluate(() => globalThis.axe.run());
    assert.deepEqual(violations.map(({ id }) => id), []);
    assert.ok(await phone.evaluate(() => document.documentElement.scrollWidth <= innerWidth));
  });

  await t.test("only the partitions and the flaky card cause warnings", () => assertNoWarnings(address, "the payment provider did not respond"));
});

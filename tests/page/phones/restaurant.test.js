// The restaurant's README, on three phones. With PICTURES=FOLDER, it saves a screenshot of each.

import assert from "node:assert/strict";
import { cpSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { after, test } from "node:test";
import { ROOT } from "../browser.js";
import { cleanUp, FOLDER, Machine, until } from "./lan.js";
import { Phone } from "./phone.js";

after(cleanUp);

test("the restaurant orders offline, serves, pays and closes the day", async () => {
  const example = join(FOLDER, "examples/restaurant");
  cpSync(join(ROOT, "examples/restaurant"), example, { recursive: true });
  const [script, up, menu, ...invitations] = readFileSync(join(example, "README.md"), "utf8").match(/^crdtmesh .*/gm).map((line) => line.split(" ").slice(1));
  const bar = new Machine("bar");
  await bar.run(...script);
  const [phone] = await Promise.all([Phone.on(), bar.up(...up.slice(1))]);
  await bar.run(...menu);
  const [waiter, kitchen, office] = await Promise.all(
    invitations.map(async (words) => {
      const context = await phone.browser.newContext({ viewport: { width: 375, height: 740 }, isMobile: true, locale: "en-GB" });
      return (await phone.open((await bar.run(...words)).trim(), context)).on("dialog", (dialog) => dialog.accept());
    }),
  );
  const tap = (page, name) => page.getByRole("button", { name }).first().click();
  async function look(page, name) {
    assert.equal(await page.evaluate(() => document.documentElement.scrollWidth), 375);
    if (process.env.PICTURES) await page.screenshot({ path: join(process.env.PICTURES, `${name}.png`), fullPage: true });
  }

  await tap(waiter, /^Pumpkin soup/);
  await waiter.getByText("in the kitchen").waitFor();
  await waiter.evaluate(() => goOffline());
  await waiter.getByLabel("Note").fill("no <b>lemon</b>");
  await tap(waiter, /^Schnitzel "Vienna"/);
  await waiter.getByText("offline, 1 to send").waitFor();
  await waiter.getByText("not sent yet").waitFor();
  await look(waiter, "waiter");
  await waiter.evaluate(() => goOnline());
  await kitchen.getByText("no <b>lemon</b>").waitFor();
  await look(kitchen, "kitchen");
  await tap(kitchen, "Served: Pumpkin soup");
  await waiter.getByText("served").waitFor();
  await tap(waiter, "Pay €25.40");
  await office.getByText("€25.40").nth(1).waitFor();
  await tap(office, "Close the day");
  await office.getByText("Closing 1").waitFor();
  await tap(office, "Close the day");
  await office.getByText("Nothing has been paid").waitFor();
  await look(office, "office");

  await until(() => readFileSync(join(bar.home, "receipts.txt"), "utf8").match(/^TOTAL +25\.40$/gm).length === 2);
  assert.deepEqual(bar.warnings.filter((line) => !/loop\.|slow|stall/.test(line)), []);
  await phone.kill();
});

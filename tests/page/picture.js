// Makes the picture of README from the real page: a trial cluster in two partitions, written on both sides, under load.
//     node tests/page/picture.js docs/getting-started/trial.png

import { launch, open, start } from "./browser.js";

const ends = [];
const run = { after: (end) => ends.unshift(end) };
try {
  const page = await open(run, await launch(run), await start(run, "trial", "--no-open", "--port", "0"), { viewport: { width: 1280, height: 830 }, deviceScaleFactor: 1.5 });
  const box = (node) => page.getByRole("textbox", { name: `The note, as ${node} has it` });
  const holds = (node, text) =>
    page.waitForFunction(([label, wanted]) => document.querySelector(`[aria-label="${label}"]`)?.value.includes(wanted), [`The note, as ${node} has it`, text]);

  await holds("south", "Type here");
  await box("north").fill("Saturday\n- bread\n- milk");
  await holds("south", "milk");
  await page.getByRole("button", { name: "Start a load" }).click();
  await page.waitForFunction(() => Number(document.querySelector("[data-testid=acknowledged]").textContent.replace(",", "")) > 1500);
  await page.getByRole("button", { name: "Disconnect south" }).click();
  await box("north").fill("Saturday\n- bread\n- milk\n- eggs, from the north");
  await box("south").fill("Saturday, with guests\n- bread\n- milk");
  await holds("west", "eggs");
  await page.getByText("2 partitions").waitFor();
  await page.locator(".behind").first().waitFor();
  const seat = (node) => page.getByRole("group", { name: `The seat, as ${node} has it` });
  await seat("south").getByText("no majority").waitFor();
  await seat("north").getByRole("button").click();
  await seat("west").getByText("booked at north").waitFor();
  await seat("south").getByRole("button").click();
  await seat("south").getByText("Not applied").waitFor();
  await page.getByRole("button", { name: "Queue an invoice at south" }).click();
  await page.getByText("1 unfinished job").waitFor();
  await page.evaluate(() => document.activeElement.blur());
  await page.mouse.move(0, 0);
  await page.screenshot({ path: process.argv[2] });
} finally {
  for (const end of ends) await end();
}

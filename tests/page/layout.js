import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";

/** Checks that a page is accessible and that nothing in it scrolls sideways. With PICTURES=FOLDER, saves a screenshot. */
export async function checkLayout(page, name) {
  if (process.env.PICTURES) await page.screenshot({ path: `${process.env.PICTURES}/${name}.png`, fullPage: true });
  await page.evaluate(await readFile(new URL("node_modules/axe-core/axe.min.js", import.meta.url), "utf8"));
  const { violations } = await page.evaluate(() => globalThis.axe.run({ preload: false }));
  assert.deepEqual(violations.map(({ id, nodes }) => [id, nodes[0].html.slice(0, 200)]), [], name);
  const tooWide = await page.locator("html, .card").evaluateAll((all) => all.filter((each) => each.scrollWidth > each.clientWidth).map((each) => each.className));
  assert.deepEqual(tooWide, [], `${name} scrolls sideways`);
}

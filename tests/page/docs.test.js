// The documentation site: it builds without a broken link, draws its diagrams, searches, and loads nothing from elsewhere.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdtemp, readFile, readdir, rm } from "node:fs/promises";
import { createServer } from "node:http";
import { tmpdir } from "node:os";
import { extname, join } from "node:path";
import test from "node:test";
import { PYTHON, ROOT, launch } from "./browser.js";

const TYPES = { ".html": "text/html", ".js": "text/javascript", ".css": "text/css", ".json": "application/json", ".svg": "image/svg+xml" };

test("the documentation site works without the internet", async (t) => {
  const folder = await mkdtemp(join(tmpdir(), "docs-"));
  t.after(() => rm(folder, { recursive: true }));
  execFileSync(PYTHON, [join(ROOT, "scripts/build_docs.py"), folder], { stdio: ["ignore", "ignore", "inherit"] });
  const site = join(folder, "site");
  const server = createServer(async (request, response) => {
    const path = join(site, new URL(request.url, "http://localhost").pathname);
    const body = await readFile(path).catch(() => null);
    response.writeHead(body ? 200 : 404, { "Content-Type": TYPES[extname(path)] ?? "application/octet-stream" }).end(body);
  });
  await new Promise((listening) => server.listen(0, "127.0.0.1", listening));
  t.after(() => server.close().closeAllConnections());
  const origin = `http://127.0.0.1:${server.address().port}`;

  const page = await (await launch(t)).newPage({ viewport: { width: 1400, height: 1000 } });
  const problems = [];
  page.on("pageerror", (error) => problems.push(`${page.url()}: ${error.message}`));
  await page.route((url) => url.origin !== origin, (route) => (problems.push(route.request().url()), route.abort()));
  // The theme draws diagrams and the search dialog in closed shadow roots.
  await page.addInitScript(() => {
    const attach = Element.prototype.attachShadow;
    Element.prototype.attachShadow = function (options) {
      return attach.call(this, { ...options, mode: "open" });
    };
  });

  let diagrams = 0;
  for (const name of (await readdir(site, { recursive: true })).filter((each) => each.endsWith(".html"))) {
    const count = (await readFile(join(site, name), "utf8")).split('class="mermaid"').length - 1;
    if (!count) continue;
    await page.goto(`${origin}/${name}`);
    await page.locator("div.mermaid svg").nth(count - 1).waitFor();
    assert.equal(await page.getByText("Syntax error").count(), 0, name);
    diagrams += count;
  }
  assert.ok(diagrams >= 5);

  await page.goto(`${origin}/index.html`);
  await page.locator(".md-search__button").click();
  await page.getByRole("combobox").fill("fencing token");
  await page.locator('a[href*="locks.html?h="]').first().waitFor(); // only search results have "?h="
  assert.deepEqual(problems, []);
});

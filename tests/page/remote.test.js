import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { promisify } from "node:util";
import { launch, open, PYTHON, ROOT, start, startUp } from "./browser.js";

test("`crdtmesh ui` shows a node over TLS, and changes only what its token may", async (t) => {
  const identity = await mkdtemp(join(tmpdir(), "identity-"));
  const command = async (...words) => (await promisify(execFile)(PYTHON, ["-m", "crdtmesh", ...words, "--identity-dir", identity, "--format", "json"], { cwd: ROOT })).stdout;
  await command("certs", "init");
  await command("certs", "issue", "kitchen");
  const tokens = {};
  for (const role of ["client", "reader"]) tokens[role] = JSON.parse(await command("tokens", "issue", role, "--role", role)).token;
  const [node, browser] = await Promise.all([startUp(t, "--name", "kitchen", "--identity-dir", identity, "--api-bind", "0.0.0.0"), launch(t)]);
  t.after(() => rm(identity, { recursive: true }));
  process.env.CRDTMESH_AUTHORITY = join(identity, "authority.pem");
  const endpoint = `tls:127.0.0.1:${node.grpc.split(":").at(-1)}`;

  const increment = async (role) => {
    process.env.CRDTMESH_TOKEN = tokens[role];
    const address = await start(t, "ui", "--no-open", "--endpoint", endpoint);
    const body = JSON.stringify({ type: "GCounter", operations: [{ name: "increment", arguments: [2] }] });
    const { status } = await fetch(new URL("/mesh/v1/state/shop/visits", address), { method: "POST", headers: { "Content-Type": "application/json" }, body });
    return [status, await open(t, browser, `${address}#state?system=shop&key=visits`)];
  };
  const [allowed, page] = await increment("client");
  const [refused, reader] = await increment("reader");
  assert.deepEqual([allowed, refused], [200, 403]);

  await page.getByRole("button", { name: "increment", exact: true }).click();
  await reader.locator(".whole").getByText("3", { exact: true }).waitFor();
  await reader.getByRole("button", { name: "increment", exact: true }).click();
  await reader.locator(".bad[role=status]").waitFor();
  assert.deepEqual([...page.faults, ...reader.faults], []);
});

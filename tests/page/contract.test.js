import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { once } from "node:events";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { createServer } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { promisify } from "node:util";
import { launch, open, PYTHON, ROOT, startUp } from "./browser.js";

const CONTRACT = `
syntax = "proto3";
package tour;
import "google/api/annotations.proto";
import "google/protobuf/wrappers.proto";
service Counter {
  rpc Add(google.protobuf.Int32Value) returns (google.protobuf.Int32Value);
  rpc Count(google.protobuf.Int32Value) returns (stream google.protobuf.Int32Value) { option (google.api.http).get = "/count/{value}"; }
}
`;

/** A node with the contract, which pages of this origin may call; gives its addresses. */
async function startNode(t, origin) {
  const folder = await mkdtemp(join(tmpdir(), "page-"));
  await writeFile(join(folder, "tour.proto"), CONTRACT);
  t.after(() => rm(folder, { recursive: true }));
  return startUp(t, "--protos", folder, "--system", "hello", "--actors", "tests.e2e.streamed:system", "--origin-allow", origin);
}

const ALARMS = `
syntax = "proto3";
package lab;
message Alarm { string reason = 1; }
service Alarms { rpc Open(Alarm) returns (Alarm); }
`;

const ALARM_ACTORS = `
from crdtmesh.sdk import System, action
from alarms_pb2 import Alarm

system = System("lab")

@system.actor("Alarms", unnamed=True, state=Alarm)
class Alarms:
    @action
    def Open(self, ctx, reason: str) -> Alarm:
        ctx.state = Alarm(reason=f"{reason} at {ctx.actor}")
        return ctx.state
`;

test("the web UI calls an instance of a template, and shows the fields of its protobuf result and state", async (t) => {
  const folder = await mkdtemp(join(tmpdir(), "page-"));
  t.after(() => rm(folder, { recursive: true }));
  await writeFile(join(folder, "alarms.proto"), ALARMS);
  await writeFile(join(folder, "alarm_actors.py"), ALARM_ACTORS);
  await promisify(execFile)(PYTHON, ["-m", "crdtmesh", "classes", folder, "--python_out", folder], { cwd: ROOT });
  process.env.PYTHONPATH = folder;
  t.after(() => delete process.env.PYTHONPATH);
  const node = await startUp(t, "--protos", folder, "--system", "lab", "--actors", "alarm_actors:system");
  const page = await open(t, await launch(t), `http://${node.http}/mesh/ui/#actors`);

  await page.getByLabel("Instance").fill("cellar/2");
  await page.getByLabel("reason").fill("door open");
  await page.getByRole("button", { name: "Call Open" }).click();
  await page.getByRole("status").getByText("door open at cellar/2").waitFor();
  assert.doesNotMatch(await page.getByRole("status").innerText(), /base64/);

  await page.goto(`http://${node.http}/mesh/ui/#state?system=lab`);
  await page.locator(".whole").getByText("door open at cellar/2").waitFor();
});

test("a page of another origin calls a contract with a ticket, and can't reach the node's own paths", async (t) => {
  const server = createServer((_, answer) => answer.setHeader("Content-Type", "text/html").end("<title>shop</title>"));
  server.listen(0, "127.0.0.1");
  await once(server, "listening");
  t.after(() => server.close());
  const origin = `http://127.0.0.1:${server.address().port}`;
  const node = await startNode(t, origin);
  const program = `from crdtmesh.sdk.sync import Client\nwith Client("${node.grpc}") as c: print(c.ticket("hello/Counter", call=True))`;
  const { stdout } = await promisify(execFile)(PYTHON, ["-c", program], { cwd: ROOT });
  const page = await open(t, await launch(t), origin);

  const ask = (path, headers = {}, method = "POST") =>
    page.evaluate(
      async ([url, options]) => {
        try {
          const answer = await fetch(url, options);
          return [answer.status, await answer.text()];
        } catch (error) {
          return [error.name]; // the browser keeps the answer from the page
        }
      },
      [`http://${node.http}${path}`, { method, headers, body: method === "POST" ? "5" : undefined }],
    );
  const shown = { "Content-Type": "application/json", Authorization: `Bearer ${stdout.trim()}` };

  assert.deepEqual(await ask("/tour.Counter/Add", shown), [200, "5"]);
  assert.equal((await ask("/tour.Counter/Add", { "Content-Type": "application/json" }))[0], 401);
  assert.equal((await ask("/tour.Counter/Nothing", shown))[0], 404);

  const listen = (query) =>
    page.evaluate(
      (url) =>
        new Promise((resolve) => {
          const source = new EventSource(url);
          const events = [];
          source.onmessage = ({ data }) => events.push(data);
          source.onerror = () => (source.close(), resolve(events)); // the stream has ended, or was refused
        }),
      `http://${node.http}/count/3${query}`,
    );
  assert.deepEqual(await listen(""), []);
  assert.deepEqual(await listen(`?ticket=${stdout.trim()}`), ["6", "7", "8"]);

  for (const path of ["/api/v1/system", "/system/hello/actors/Counter/invoke"]) {
    assert.deepEqual(await ask(path, shown), ["TypeError"]);
    assert.deepEqual(await ask(path, { "Content-Type": "text/plain" }), ["TypeError"]);
  }
  assert.deepEqual(await ask("/metrics", {}, "GET"), ["TypeError"]);
});

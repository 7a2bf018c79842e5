// The phones' tests that wait for failovers, or build a project. They share three nodes and a browser, and run in order.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { connect } from "node:net";
import { join } from "node:path";
import { after, test } from "node:test";
import { cleanUp, Socket, startInn, until, WWW } from "./lan.js";
import { cached, firstMinutes, Phone } from "./phone.js";

after(cleanUp);
const [inn, phone] = await Promise.all([startInn(), Phone.on()]);
const [bar] = inn.machines;
const nodeOf = async (page) => page.evaluate(() => state.node).then((name) => inn.machines.find((each) => each.name === name));
const othersOf = (machine) => inn.machines.filter((other) => other !== machine);
const leaves = (page, machine) => page.until((name) => state.state === "live" && state.node !== name, machine.name);

async function restart(machine) {
  await machine.cutPower();
  await inn.up(machine);
  await inn.whole();
}

test("twenty pages open on 30,000 rows beside one that reads nothing, and leave without a warning", async (t) => {
  for (let first = 0; first < 30_000; first += 1_000) assert.equal(await inn.ledger(bar, "fill", first), null);
  for (const machine of inn.machines) await inn.sync(machine);
  const [deafLink, ...links] = await Promise.all(["deaf", "a", "b", "c", "d"].map((holder) => inn.invite(bar, holder)));
  const logged = inn.machines.map((machine) => machine.warnings.length);
  const deaf = connect(9080, bar.address).on("error", () => {});
  const headers = ["Upgrade: websocket", "Connection: Upgrade", "Sec-WebSocket-Version: 13", `Sec-WebSocket-Key: ${"A".repeat(22)}==`];
  deaf.write(["GET /mesh/socket HTTP/1.1", "Host: bar", ...headers, `Sec-WebSocket-Protocol: crdtmesh.1, ${deafLink.split("=")[1]}.${"a".repeat(32)}`, "", ""].join("\r\n"));
  await once(deaf, "readable");
  const watch = JSON.stringify({ id: 1, watch: "flood" });
  deaf.write(Buffer.concat([Buffer.from([0x81, 0x80 | watch.length, 0, 0, 0, 0]), Buffer.from(watch)]));

  const pages = [], times = [];
  for (const link of links) {
    const first = await phone.signIn(link);
    pages.push(first);
    for (let count = 0; count < 5; count++) {
      const page = await phone.open(`${bar.url}/#seat=s${times.length}`, first.context());
      times.push(Math.round(await (await page.until(() => globalThis.lines?.length === 50 && performance.now())).jsonValue()));
    }
  }
  t.diagnostic(`milliseconds until each page showed its rows: ${times}`);

  for (const tab of pages[0].context().pages()) if (tab !== pages[0]) await tab.close(); // they would send its queue
  const refusals = await pages[0].evaluate(async () => {
    const refusal = (sent) => sent.then(() => "accepted", (error) => `${error.code}: ${error.message}`);
    const large = await refusal(mesh.send("order", "x".repeat(2 ** 20)));
    goOffline();
    await Promise.all(Array.from({ length: 1_000 }, () => mesh.send("who")));
    return [large, await refusal(mesh.send("who"))];
  });
  assert.deepEqual(refusals, ["limit_reached: the argument of order exceeds 1 MiB", "limit_reached: 1000 calls are unsent or have failed"]);
  for (const page of pages) await page.context().close();
  for (const machine of inn.machines) {
    await until(async () => JSON.parse(await machine.run("status", "--format", "json")).counters["pages.sockets"] === 0);
  }
  deaf.destroy();
  const warnings = inn.machines.flatMap((machine, at) => machine.warnings.slice(logged[at]));
  assert.deepEqual(warnings.filter((line) => !/loop\.|slow|stall/.test(line)), []);
});

test("a new release reaches an open page after an interrupted update", async () => {
  const page = await phone.signIn(await inn.invite(bar, "ann"));
  await cached(page);
  await page.evaluate(() => {
    const real = fetch;
    globalThis.fetch = () => ((globalThis.fetch = real), (globalThis.wasInterrupted = true), Promise.reject(new TypeError("offline")));
  });

  writeFileSync(join(WWW, "app.js"), readFileSync(join(WWW, "app.js"), "utf8").replace("version = 1", "version = 2"));

  await page.until(() => globalThis.wasInterrupted);
  assert.equal(await page.evaluate(() => state.update), false);
  await page.until(() => state.update);
  const next = await phone.open(bar.url, page.context());
  await next.until(() => globalThis.state);
  assert.deepEqual(await next.evaluate(() => [version, state.update]), [2, false]);
  await page.context().close();
});

test("the address of a folder opens from the cache", async () => {
  mkdirSync(join(WWW, "sub"));
  writeFileSync(join(WWW, "sub/index.html"), "<title>sub</title>");
  await until(async () => (await fetch(`${bar.url}/sub/`)).ok);
  const page = await phone.signIn(await inn.invite(bar, "ann"));
  await cached(page);

  const isCached = (path) => fetch(path, { cache: "only-if-cached", mode: "same-origin" }).then(({ ok }) => ok, () => false);
  for (const path of ["/", "/sub/"]) assert.ok(await page.evaluate(isCached, path), path);
  await page.context().close();
});

test("a second payment is refused, and one for a row that the node lacks succeeds on retry after the heal", async () => {
  const page = await phone.signIn(await inn.invite(bar, "bob"));
  const first = await page.evaluate(() => mesh.send("order", "window"));
  await page.until(() => lines.length === 1);
  for (const machine of inn.machines) await inn.sync(machine);
  await page.evaluate(async (id) => (goOffline(), await mesh.send("pay", [id]), await mesh.send("pay", [id]), goOnline()), first);
  await page.until(() => !state.unsent.length && state.failed.length && lines[0].bill);
  assert.deepEqual(await page.evaluate(() => state.failed.map((call) => call.error.reason)), ["not_open"]);
  const bill = await page.evaluate(() => mesh.dismiss(state.failed[0]).then(() => lines[0].bill));
  await until(async () => (await inn.rows(bar, "receipts")).length);
  await inn.sync(bar);
  assert.deepEqual((await inn.rows(bar, "receipts")).map((row) => row.bill), [bill]);

  const own = await nodeOf(page), [apart] = othersOf(own);
  const elsewhere = await Socket.accepted(apart, await inn.invite(apart, "cy")), unknown = "f".repeat(32);
  apart.partition(othersOf(apart));
  assert.equal(await elsewhere.ask({ send: "order", argument: "window", number: 1, operation: unknown }), null);
  const known = await page.evaluate(() => mesh.send("order", "window"));
  await page.evaluate((ids) => mesh.send("pay", ids), [known, unknown]);
  await page.until(() => state.failed.length);
  assert.equal((await inn.rows(own, "lines", { id: known }))[0].bill, "");
  apart.partition(othersOf(apart), "delete");
  await page.until(() => lines.length === 3);
  await page.evaluate(() => mesh.retry(state.failed[0]));
  await page.until(() => !state.failed.length && lines.every((line) => line.bill));
  elsewhere.socket.close();
  await page.context().close();
  await inn.whole();
});

test("of 40 calls from two tabs whose node dies, none runs twice, and at most one fails", async () => {
  for (const idempotent of [true, false]) {
    const page = await phone.signIn(await inn.invite(bar, "dan"));
    const tab = await phone.signIn(bar.url, page.context());
    const queue = (each, name) =>
      each.evaluate(async ([name, idempotent]) => {
        for (let count = 0; count < 20; count++) {
          await (idempotent ? mesh.send("order", "rush", { idempotent }) : mesh.send("tap", { label: `${name}${count}`, seconds: 0.05 }));
        }
      }, [name, idempotent]);
    await Promise.all([page, tab].map((each) => each.evaluate(() => goOffline())));
    await Promise.all([queue(page, "a"), queue(tab, "b")]);
    await Promise.all([page, tab].map((each) => each.evaluate(() => goOnline())));
    const name = await (await page.until(() => state.unsent.length < 36 && state.node)).jsonValue();
    const node = inn.machines.find((each) => each.name === name);

    await node.cutPower();

    await page.until(() => !state.unsent.length);
    const failed = await page.evaluate(() => state.failed);
    await restart(node);
    await inn.sync(bar);
    if (idempotent) {
      assert.deepEqual(failed, []);
      assert.equal((await inn.rows(bar, "lines", { seat: "rush" })).length, 40);
    } else {
      const labels = (await inn.rows(bar, "taps")).map((row) => row.label);
      assert.ok(failed.length <= 1 && failed.every((call) => call.error.outcome === "unknown"), JSON.stringify(failed));
      assert.equal(new Set(labels).size, labels.length);
      assert.equal(new Set([...labels, ...failed.map((call) => call.argument.label)]).size, 40);
    }
    await page.context().close();
  }
});

test("a page leaves a node without a majority, a host or a disk", async (t) => {
  const page = await phone.signIn(await inn.invite(bar, "eva"));

  let node = await nodeOf(page);
  const began = Date.now();
  node.partition(othersOf(node));
  await leaves(page, node);
  t.diagnostic(`it moved to the majority after ${Date.now() - began} ms`);
  node.partition(othersOf(node), "delete");
  await inn.whole();

  node = await nodeOf(page);
  await inn.ledger(node, "end_host");
  await leaves(page, node);
  rmSync(join(node.home, "broken"));
  await inn.whole();

  node = await nodeOf(page);
  execFileSync("prlimit", ["--pid", String(node.node.pid), "--fsize=1"]);
  await page.evaluate(() => mesh.send("order", "disk", { idempotent: true }));
  await leaves(page, node);
  await page.until(() => !state.unsent.length);
  // The handler's own write has failed, which the page shows instead of guessing.
  await page.evaluate(() => Promise.all(state.failed.map(mesh.retry)));
  await until(async () => (await inn.rows(await nodeOf(page), "lines", { seat: "disk" })).length === 1);
  await page.context().close();
  await Promise.all(inn.machines.map((machine) => machine.cutPower()));
});

for (const language of ["go", "typescript"]) test(`a new project in ${language} has a working page`, () => firstMinutes(phone, language));

test("a project's page works as Vite builds it, and as Vite serves it", async () => {
  const project = join(process.env.PROJECTS, "vite/inn");
  const config = { root: "www", build: { outDir: "../dist", emptyOutDir: true }, server: { proxy: { "/mesh/": { target: "http://127.0.0.1:9080", ws: true } } } };
  writeFileSync(join(project, "vite.config.mjs"), `export default ${JSON.stringify(config)}`);
  writeFileSync(join(project, "crdtmesh.toml"), readFileSync(join(project, "crdtmesh.toml"), "utf8").replace('"www"', '"dist"'));
  execFileSync("node_modules/.bin/vite", ["build"], { cwd: project });

  await firstMinutes(phone, "vite", async (laptop) => {
    const built = await phone.open(await laptop.invite("bob"));
    await built.getByText("bob: live").waitFor();
    await built.context().close();
    laptop.start("node_modules/.bin/vite", "--host", laptop.address);
    const url = `http://${laptop.address}:5173`;
    await until(() => fetch(url));
    return ["--url", url];
  });
  await phone.kill();
});

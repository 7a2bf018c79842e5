// The tests share three nodes and a browser, and run in order: the last ones end nodes and sign everyone out.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { createHash, X509Certificate } from "node:crypto";
import { existsSync, readFileSync, rmSync } from "node:fs";
import { get } from "node:http";
import { join } from "node:path";
import { after, test } from "node:test";
import { cleanUp, FOLDER, Socket, startInn, until } from "./lan.js";
import { cached, firstMinutes, Phone } from "./phone.js";

after(cleanUp);
let [inn, phone] = await Promise.all([startInn(), Phone.on()]);
const [bar, kitchen, terrace] = inn.machines;
const send = (number, action, argument, operation = crypto.randomUUID().replaceAll("-", "")) => ({ send: action, number, operation, argument });
const taps = async (label) => (await inn.rows(bar, "taps", { label })).length;
const statusOf = (url, path) => new Promise((resolve) => get(url, { path }, (response) => resolve(response.resume().statusCode)));

test("without faults", { concurrency: true }, async (t) => {
  await Promise.all([
    t.test("a new Python project has a working page", () => firstMinutes(phone, "python")),

    t.test("a call whose request or reply is lost runs once when the page returns after an hour", async () => {
      let page = await phone.signIn(await inn.invite(bar, "cy"));
      for (const lost of ["request", "reply"]) {
        await page.evaluate((label) => ((globalThis.lose = label), mesh.send("tap", { label })), lost);
        await page.until(() => state.state === "offline" && state.unsent.length === 1);
        const context = page.context();
        await page.close();
        page = await phone.open(bar.url, context, (later) => later.clock.setFixedTime(Date.now() + 3_600_000));
        await page.until(() => globalThis.state?.state === "live" && !state.unsent.length);

        assert.deepEqual(await page.evaluate(() => state.failed), []);
        for (const machine of inn.machines) await inn.sync(machine);
        assert.equal(await taps(lost), 1);
      }
      assert.equal(await page.evaluate(() => mesh.call("echo", 2n ** 60n + 1n).then(String)), String(2n ** 60n + 1n));
      await page.context().close();
    }),

    t.test("a call in flight does not fail if its node is the last to be reached after an outage", async () => {
      const page = await phone.signIn(await inn.invite(bar, "jo"));
      await page.evaluate(() => ((globalThis.lose = "request"), mesh.send("tap", { label: "outage" })));
      await page.until(() => state.state === "offline");

      await page.evaluate(() => ((globalThis.lose = undefined), (globalThis.missOwnNode = true), goOnline()));

      await page.until(() => !state.unsent.length);
      assert.deepEqual(await page.evaluate(() => state.failed), []);
      assert.equal(await until(() => taps("outage")), 1);
      await page.context().close();
    }),

    t.test("a new link sends the queue only for the same holder", async () => {
      const [first, second, other] = await Promise.all(["dan", "dan", "eva"].map((holder) => inn.invite(bar, holder)));
      const page = await phone.signIn(first);
      const queueOffline = async (seat, link) => {
        await page.evaluate(() => goOffline());
        await page.until(() => state.state !== "live"); // or the call could leave on the closing socket
        await page.evaluate((seat) => mesh.send("order", seat), seat);
        await page.evaluate((hash) => (location.hash = hash), new URL(link).hash);
        await page.until(() => !location.hash);
        // If the earlier sign-in connected first, the page would rightly send the queue under it.
        await page.evaluate((code) => ((globalThis.onlyCode = code), goOnline()), link.split("=")[1]);
      };

      await queueOffline("same", second);
      await page.until(() => state.state === "live" && !state.unsent.length);
      await queueOffline("other", other);
      await page.until(() => state.holder === "eva" && state.failed.length === 1);

      await assert.rejects(page.evaluate(() => mesh.retry(state.failed[0])), /before another holder signed in/);
      assert.equal(await page.evaluate(() => mesh.call("who")), "eva");
      await inn.sync(bar);
      assert.deepEqual((await inn.rows(bar, "lines", { seat: "same" })).map((row) => row.waiter), ["dan"]);
      assert.deepEqual(await inn.rows(bar, "lines", { seat: "other" }), []);
      await page.context().close();
    }),

    t.test("a link that signIn has rejected signs in only when it is pasted again", async () => {
      const page = await phone.signIn(await inn.invite(bar, "kim")), link = await inn.invite(bar, "lou");
      const paste = (link) => page.evaluate((link) => mesh.signIn(link).then(() => mesh.call("who"), (error) => error.code), link);
      await page.evaluate(() => goOffline());
      await page.until(() => state.state !== "live");
      assert.equal(await paste(link), "not_connected");

      await page.evaluate(() => goOnline());

      await page.until(() => state.state === "live");
      assert.equal(await paste(`#link=${"c".repeat(22)}`), "forbidden");
      assert.equal(await page.evaluate(() => mesh.call("who")), "kim");
      await page.evaluate(() => mesh.send("tap", { label: "in flight", seconds: 1 }));
      assert.equal(await paste(link), "lou");
      const large = await page.evaluate(async (text) => (await mesh.call("echo", text)) === text, '"é😀'.repeat(20_000));
      assert.ok(large, "a reply in parts arrives whole");
      await page.context().close();
    }),

    t.test("a link signs one browser in, which reaches only its holder's declared actions", async () => {
      for (const template of ["inn/till", "inn/sweeper"]) await assert.rejects(bar.invite("x", template), /concurrent template/);
      const link = await inn.invite(bar, "till");
      const page = await Socket.accepted(kitchen, link);
      await inn.sync(bar);

      assert.equal((await Socket.open(bar, link, "b".repeat(32))).closeCode, 4401);
      assert.equal((await Socket.open(bar, `=${"c".repeat(22)}`)).closeCode, 4401);
      assert.equal(await page.ask({ call: "who" }), "till");
      assert.equal(await page.ask({ call: "whoami" }), "till");
      for (const call of ["total", "get", "init", "crdtmesh.migrate"]) assert.equal((await page.ask({ call })).code, "unknown_action");
      assert.doesNotMatch(JSON.stringify(await page.ask({ call: "bug" })), /card/);
      assert.deepEqual((await page.ask({ call: "sell" })).values, { left: 0 });
      assert.equal((await page.ask({ watch: "who" })).code, "invalid_request");
      assert.equal((await page.ask({ call: "takings" })).code, "handler_error");
      const code = link.split("=")[1];
      for (const token of [code, `${code}.${"a".repeat(32)}`]) {
        const request = `fetch("http://127.0.0.1:9001/mesh/v1/actors/inn/till/total", { method: "POST", headers: { Via: "proxy", Authorization: "Bearer ${token}" } })`;
        const program = terrace.start(process.execPath, "-e", `${request}.then((response) => process.exit(response.status - 400))`);
        assert.deepEqual(await program.ended, [1, null]);
      }
      page.socket.close();
    }),

    t.test("a node runs each number once, and an id reaches rows and nested calls", async () => {
      const link = await inn.invite(bar, "ann");
      const closing = await Socket.accepted(bar, link);
      const watch = closing.post({ watch: "lines", argument: "corner" });
      assert.deepEqual(await closing.reply(watch), []);
      const order = send(1, "order", "corner");
      await closing.ask(order);
      assert.equal((await closing.reply(watch)).length, 1);
      const slow = send(2, "tap", { label: "tabs", seconds: 1 });
      closing.post(slow);
      await until(() => taps("tabs"));
      closing.socket.close();
      await until(() => existsSync(join(bar.home, "closed corner")));

      const [page, tab, elsewhere] = await Promise.all([bar, bar, kitchen].map((machine) => Socket.accepted(machine, link)));
      assert.deepEqual(await Promise.all([page.ask(slow), tab.ask(slow)]), [null, null]);
      const booking = send(3, "book", 1890);
      for (const each of [page, elsewhere]) assert.deepEqual([await each.ask(booking), await each.ask({ ...order, number: 4 })], [null, null]);
      assert.equal((await tab.ask(slow)).outcome, "unknown");
      await page.ask({ call: "pass_on" });

      await inn.sync(bar);
      assert.equal(await taps("tabs"), 1);
      assert.equal(await page.ask({ watch: "takings" }), 1890);
      assert.deepEqual((await inn.rows(bar, "lines", { seat: "corner" })).map((row) => row.waiter), ["ann"]);
      const callers = await until(() => inn.rows(bar, "callers").then((rows) => rows.length === 2 && rows));
      assert.deepEqual(callers.map((row) => row.caller), ["waiter/ann", "waiter/ann"]);
      for (const each of [page, tab, elsewhere]) each.socket.close();
    }),

    t.test("the listener has only the page's files", async () => {
      assert.equal(await statusOf(bar.url, "/app.js"), 200);
      for (const path of ["/mesh/v1/", "/mesh/v1/status", "/mesh/ui/", "/metrics", "/../inn.py", "/%2e%2e/inn.py"]) assert.equal(await statusOf(bar.url, path), 404);
      const ports = ["grpc", "http", "gossip", "link", "www"].flatMap((name) => [`--${name}-port`, "0"]);
      const apart = [...ports, "--discovery", "none", "--cluster", "apart", "--data-dir", join(FOLDER, "apart")];
      for (const www of [".", ".."]) await assert.rejects(terrace.run("up", ...apart, "--www", www), /give the page a folder of its own/);
    }),
  ]);
  // Only the tests' own bad requests may be logged. A busy machine may also be slow.
  const expected = /action=(bug|takings)|Traceback|access\.refused|loop\.|slow|stall/;
  assert.deepEqual(inn.machines.flatMap((machine) => machine.warnings).filter((line) => !expected.test(line)), []);
});

/** Queues five orders, kills the browser and the page's origin, and opens the bookmark. */
async function openWithoutOrigin(origin, link, flags) {
  const { origin: bookmark, hash } = new URL(link);
  const before = await phone.signIn(link, phone.profile);
  const seat = hash.slice(-8);
  await before.evaluate(() => mesh.send("order", "window"));
  await before.until(() => !state.unsent.length && lines.length);
  await cached(before);
  await before.evaluate(async (seat) => {
    goOffline();
    for (let count = 0; count < 5; count++) await mesh.send("order", seat);
  }, seat);
  await Promise.all([phone.kill(), origin.cutPower()]);

  phone = await Phone.on(...flags);
  const page = await phone.open(bookmark, phone.profile, (later) => later.addInitScript(() => (globalThis.isOffline = true)));
  await page.until(() => globalThis.lines?.length && globalThis.state?.unsent.length === 5);
  await page.evaluate(() => goOnline());
  await page.until(() => state.state === "live" && !state.unsent.length);

  assert.deepEqual(await page.evaluate(() => state.failed), []);
  await until(async () => (await inn.rows(terrace, "lines", { seat })).length === 5);
  return page;
}

const backup = join(FOLDER, "backup");
const certificate = join(FOLDER, "www.pem");
execFileSync("openssl", ["req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", "/CN=inn", "-addext",
  `subjectAltName=IP:${bar.address},IP:${kitchen.address}`, "-keyout", certificate, "-out", certificate], { stdio: "ignore" });
const key = new X509Certificate(readFileSync(certificate)).publicKey.export({ type: "spki", format: "der" });
const trust = [`--ignore-certificate-errors-spki-list=${createHash("sha256").update(key).digest("base64")}`];
let lost;

test("a revocation at another node closes the holder's sockets", async () => {
  lost = await inn.invite(bar, "thief");
  const socket = await Socket.accepted(terrace, lost);
  await terrace.run("backup", backup);

  assert.equal(await kitchen.run("pages", "revoke", "thief"), "thief is signed out\n");

  assert.equal(await until(() => socket.closeCode), 4401);
  const holders = JSON.parse(await terrace.run("pages", "list", "--format", "json")).sign_ins.map((each) => each.holder);
  assert.ok(holders.includes("ann"));
  assert.ok(!holders.includes("thief"));
  await until(() => existsSync(join(terrace.identity, "revoked-tokens.json")));
});

test("the bookmark opens without its origin, shows the last results, and sends each queued order once", async () => {
  await (await openWithoutOrigin(bar, await inn.invite(bar, "fay"), trust)).close();
});

test("a restored node without a majority serves a new page, and still refuses a revoked one", async () => {
  await Promise.all([kitchen.cutPower(), terrace.cutPower()]);
  rmSync(join(terrace.home, ".local"), { recursive: true });
  await terrace.run("restore", backup);
  await inn.up(terrace);

  assert.equal((await Socket.open(terrace, lost)).closeCode, 4401);
  const page = await Socket.accepted(terrace, await inn.invite(terrace, "gus"));
  assert.equal(page.hello.has_majority, false);
  assert.equal(await page.ask(send(1, "order", "alone")), null);
  assert.equal((await page.ask({ watch: "lines", argument: "alone" })).length, 1);
  page.socket.close();
});

test("with certificates, the bookmark opens without its origin, whose revocation then signs everyone out", async () => {
  await Promise.all([bar, kitchen].map((machine) => inn.up(machine, "--www-certificate", certificate)));
  const link = await kitchen.invite("hal");
  assert.ok(link.startsWith(`https://${kitchen.address}:9080/`), link);
  const probe = await Socket.accepted(terrace, await inn.invite(terrace, "ida"));
  await until(() => probe.hello.urls.filter((url) => url.startsWith("https")).length === 2 && !probe.hello.missing.length);
  await inn.sync(terrace);
  const page = await openWithoutOrigin(kitchen, link, trust);

  await bar.run("members", "revoke", "kitchen");

  await page.until(() => state.state === "signed out");
  assert.equal(await until(() => probe.closeCode), 4401);
  await phone.kill();
});

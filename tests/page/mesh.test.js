// The Mesh view of a node's own web UI.

import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { test } from "node:test";
import { launch, open, ROOT, start } from "./browser.js";
import { checkLayout } from "./layout.js";

const WIDE = { viewport: { width: 1280, height: 760 } };
const PHONE = { viewport: { width: 360, height: 740 }, colorScheme: "dark" };

test("similar names get distinct labels", async () => {
  const source = await readFile(`${ROOT}/crdtmesh/ui/page/labels.js`, "base64");
  const { labelsOf } = await import(`data:text/javascript;base64,${source}`);
  for (const [names, labels] of [
    ["north south", "N S"],
    ["node1 node2 node10", "1 2 10"],
    ["north nile nemo", "No Ni Ne"],
    ["till-east-01 till-east-02 till-west-01", "E1 E2 W1"],
    ["mesh-0.shop.local mesh-1.shop.local", "0 1"],
    ["shop-7d9f-x2k4p shop-7d9f-q8z1m", "x2k q8z"],
    ["店一 店二", "店一 店二"],
    ["aaaaaaa aaaaaaaa aaaabaaaa baaaaaaab", "1 2 3 4"],
  ]) assert.equal([...labelsOf(names.split(" ")).values()].join(" "), labels);
});

test("the Mesh view shows all links, the voters and how many may fail", async (t) => {
  const [trial, browser] = await Promise.all([start(t, "trial", "--no-open", "--port", "0"), launch(t)]);
  const get = async (path) => (await fetch(new URL(`/mesh/v1/${path}?node=north`, trial))).json();
  const press = (name, fields) => fetch(new URL(`/mesh/v1/trial/${name}`, trial), { method: "POST", headers: { "Content-Type": "application/json" }, body: JSON.stringify(fields) });
  const overview = await open(t, browser, trial);
  await overview.locator(".cable.up").nth(2).waitFor({ state: "attached" });
  await overview.close();
  const status = await get("status");
  const address = `http://${status.listeners.find((each) => /^http \d/.test(each)).slice("http ".length)}/mesh/ui/`;

  /** Opens the view with a made-up cluster, whose members differ from a real one by the given fields. */
  async function openWith(fields, majority, options) {
    const { members: [real] } = await get("members");
    const endsS = Math.round(Date.now() / 1000) + 300 * 86_400;
    const members = fields.map((each, index) => ({ ...real, address: `192.0.2.${index + 1}:7946`, certificate_ends_s: endsS, is_catching_up: false, ...each }));
    const peers = members.slice(1).map(({ name, is_linked }) => ({ name, is_linked, queued_bytes: 0 }));
    const { name } = members[0];
    const own = { ...status, name, peers, majority, warnings: [], lags: peers.map((peer) => ({ ...peer, events: 0 })), security: { are_links_encrypted: true, certificate_ends_s: endsS } };
    const page = await open(t, browser, "about:blank", options);
    await page.addInitScript((data) => {
      globalThis.EventSource = class {
        addEventListener = (_, listener) => listener({ data });
      };
    }, JSON.stringify([["node", { node: name, is_reached: true, members, status: own }]]));
    await page.goto(address);
    await page.getByRole("row").nth(members.length - 1).waitFor();
    return page;
  }

  await t.test("during an upgrade, with an expiring certificate and a voter that gossip has forgotten", async () => {
    const names = ["east-1", "east-2", "east-3", "west-1", "west-2", "west-3", "west-4"].map((each) => `supermarket-till-${each}`);
    const changes = [{}, { version: "", certificate_ends_s: 0 }, { certificate_ends_s: Date.now() / 1000 + 12 * 86_400 }, { is_read_only: true }, {}, {}];
    const majority = { voters: [...names.slice(0, 4), names[6]], missing: [names[6]], may_be_away: 2 };
    for (const [size, options] of Object.entries({ wide: WIDE, phone: PHONE })) {
      const page = await openWith(changes.map((each, index) => ({ name: names[index], ...each })), majority, options);
      await page.getByRole("heading", { name: "Tolerates no further failure" }).waitFor();
      for (const name of [/east-3.*in 12\sdays/, /west-1.*read-only/, /west-2.*non-voter/, /west-4.*unreachable/]) await page.getByRole("row", { name }).waitFor();
      await checkLayout(page, `mesh-similar-names-${size}`);
      assert.deepEqual(page.faults, []);
    }
  });

  await t.test("with many nodes, those with a problem come first", async () => {
    const members = Array.from({ length: 40 }, (_, index) => ({ name: `node-${index + 1}` }));
    Object.assign(members[30], { state: "dead", is_linked: false });
    members[11].unlinked = ["node-20"];
    members[19].unlinked = ["node-12"];
    const page = await openWith(members, { voters: members.slice(0, 5).map(({ name }) => name), missing: [], may_be_away: 2 }, WIDE);
    await page.getByText("40 nodes; node-31 is unreachable; 1 link is down").waitFor();
    assert.match(await page.getByRole("row").nth(1).innerText(), /node-31\s+dead/);
    await checkLayout(page, "mesh-many");
  });

  await t.test("while a real cluster loses a link and then its nodes", async () => {
    const page = await open(t, browser, address, WIDE);
    const verdict = (name) => page.getByRole("heading", { name }).waitFor();
    await verdict("Tolerates 1 failure");
    await page.getByText("3 nodes, all linked").waitFor();
    assert.equal(await page.locator(".cable.up").count(), 3);
    await page.getByRole("row", { name: new RegExp(`^south alive voter [\\d.]+:\\d+ ${status.version}`) }).waitFor();
    await checkLayout(page, "mesh-healthy");

    await press("cut", { node: "south", peer: "west" });
    await page.getByRole("row", { name: /^south alive no link to west/ }).waitFor();
    await page.getByText("3 nodes; 1 link is down").waitFor();
    await verdict("Links between voters are down");
    await checkLayout(page, "mesh-broken-link");

    await press("kill", { node: "south" });
    await verdict("Tolerates no further failure");
    await page.getByRole("row", { name: /^south dead/ }).waitFor();
    await checkLayout(page, "mesh-dead-node");
    await press("kill", { node: "west" });
    await verdict("No majority");
    await press("kill", { node: "north" });
    await verdict("north does not respond");
    assert.deepEqual(page.faults, []);
  });
});

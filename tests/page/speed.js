// Measures the page with a large mesh, from a recorded stream: 100 nodes, and a page of keys whose first goes on changing.
//     node tests/page/speed.js [mesh|state [RUNS [FOLDER]]]
// FOLDER has another version of the page, to compare. Each run has an empty cache; told are the median and the range. Processor time is that of the page's main thread.

import { once } from "node:events";
import { readdirSync, readFileSync } from "node:fs";
import { readFile } from "node:fs/promises";
import { createServer } from "node:http";
import { pathToFileURL } from "node:url";
import { launch } from "./browser.js";

const NODES = 100;
const KEYS = 10_000;
const TICK_MS = 10;
const START_MS = 4000;
const REST_MS = 1500;
const CHANGES_MS = 2000;
const PAGE = new URL(process.argv[4] ? `${pathToFileURL(process.argv[4])}/` : "../../crdtmesh/ui/page/", import.meta.url);
const TYPES = { js: "text/javascript", css: "text/css", html: "text/html", svg: "image/svg+xml" };

const names = Array.from({ length: NODES }, (_, at) => `node-${String(at).padStart(3, "0")}`);
const BATCH = 256;
/** Messages as a node sends them: what came together, up to what waits for one reader. */
const send = (...told) => Array.from({ length: Math.ceil(told.length / BATCH) }, (_, at) => `event: batch\ndata: ${JSON.stringify(told.slice(at * BATCH, (at + 1) * BATCH))}\n\n`).join("");
const key = (at) => `shop-${at % 100}/${at}`;
const entry = (kind, at, value) => ["entry", { node: names[0], in: "shop", kind, system: "shop", key: key(at), type: "PNCounter", value }];

function status() {
  const peers = names.slice(1).map((name) => ({ name, is_linked: true, awaits_repair: false, queued_bytes: 0 }));
  const lags = peers.map(({ name }, at) => ({ name, events: at % 5, ms: 3 }));
  const systems = [{ system: "shop", entries: KEYS, events: KEYS, digest: "", voters: names }];
  const members = names.map((name) => ({ name, state: "alive", address: "192.0.2.1:7946", incarnation: 0, tags: {}, is_linked: true, start_id: "00", version: "1", unlinked: [] }));
  const own = { name: names[0], cluster: "large", version: "1", start_id: "00", uptime_s: 5, state: "ready", hosts: 1, calls: 1, calls_failed: 0, warnings: [] };
  return ["node", { node: names[0], is_reached: true, members, status: { ...own, peers, lags, systems, security: {}, majority: { voters: names, missing: [], may_be_away: 49 } } }];
}

/** The stream: a snapshot, then 100 changes ten times in a second. */
function stream(request, answer) {
  answer.setHeader("Content-Type", "text/event-stream");
  const isFollowed = request.url.includes("entry_key=");
  const mark = (kind) => ["entry", { node: names[0], in: "shop", kind }];
  const whole = isFollowed ? [mark("snapshot"), entry("present", 0, 0), mark("complete")] : [];
  answer.write(send(status(), ...whole));
  let round = 0;
  const timer = setInterval(() => {
    round++;
    const changes = isFollowed ? Array.from({ length: 100 }, () => entry("changed", 0, round)) : [];
    answer.write(send(...(round % 10 ? [] : [status()]), ...changes));
  }, 100);
  answer.on("close", () => clearInterval(timer));
}

async function serve(request, answer) {
  const path = new URL(request.url, "http://page").pathname;
  const json = { "/mesh/v1/": { nodes: [names[0]], trial: [] }, "/mesh/v1/types": { types: { PNCounter: { increment: ["amount=1"] } } } }[path];
  if (path === "/mesh/v1/events") return stream(request, answer);
  if (path === "/mesh/v1/state/shop") {
    const entries = Array.from({ length: 200 }, (_, at) => ({ system: "shop", key: key(at), type: "PNCounter", value: at }));
    return answer.end(JSON.stringify({ entries, next: "more" }));
  }
  if (path.startsWith("/mesh/v1/")) return answer.end(JSON.stringify(json ?? { writers: [], changes: [], revisions: [], actors: [], found: true }));
  const file = path.replace("/mesh/ui/", "") || "index.html";
  answer.setHeader("Content-Type", TYPES[file.split(".").pop()]);
  return answer.end(await readFile(new URL(file, PAGE)));
}

/** In the page: notes when the frame was painted that first shows what is waited for. */
function watch(sign) {
  const { port1, port2 } = new MessageChannel();
  port1.onmessage = () => (globalThis.shownAfter = performance.now());
  const observer = new MutationObserver(() => {
    if (!document.querySelector(sign)) return;
    observer.disconnect();
    requestAnimationFrame(() => port2.postMessage(null)); // which comes behind the frame
  });
  observer.observe(document, { childList: true, subtree: true });
}

/** In the page: how long the main thread was held by each of its tasks that were longer than a frame. */
function listen() {
  globalThis.longest = 0;
  new PerformanceObserver((list) => (globalThis.longest = Math.max(globalThis.longest, ...list.getEntries().map(({ duration }) => duration)))).observe({ type: "longtask" });
}

/** Processor time of this program and all that it started, so of the whole browser and of what serves it, in ms. */
function spentByAll() {
  const parents = new Map();
  const spent = new Map();
  for (const id of readdirSync("/proc").filter((name) => /^\d+$/.test(name))) {
    try {
      const fields = readFileSync(`/proc/${id}/stat`, "utf8").replace(/.*\) /s, "").split(" ");
      parents.set(id, fields[1]);
      spent.set(id, (Number(fields[11]) + Number(fields[12])) * TICK_MS);
    } catch {} // it has ended
  }
  const isOurs = (id) => id === String(process.pid) || (parents.has(id) && isOurs(parents.get(id)));
  return [...spent].reduce((sum, [id, ms]) => sum + (isOurs(id) ? ms : 0), 0);
}

const middle = (numbers) => numbers.toSorted((one, other) => one - other)[Math.floor(numbers.length / 2)];
const told = (numbers) => `${middle(numbers)} (${Math.min(...numbers)} to ${Math.max(...numbers)}) ms`;

const ends = [];
try {
  const server = createServer(serve).listen(0, "127.0.0.1");
  ends.push(() => server.close());
  await once(server, "listening");
  const browser = await launch({ after: (end) => ends.unshift(end) });
  const [view = "state", runs = "5"] = process.argv.slice(2);
  const sign = { mesh: `.graph .node:nth-of-type(${NODES})`, state: ".row" }[view];
  // Chromium loads pages of its own when it starts; a reader's has done so.
  await (await browser.newPage()).waitForTimeout(START_MS);

  const found = { frame: [], shown: [], processor: [], all: [], change: [], longest: [] };
  for (let run = 0; run < Number(runs); run++) {
    const context = await browser.newContext(); // with an empty cache
    const page = await context.newPage();
    const tools = await context.newCDPSession(page);
    await tools.send("Performance.enable", { timeDomain: "threadTicks" });
    const spent = async () => (await tools.send("Performance.getMetrics")).metrics.find(({ name }) => name === "TaskDuration").value * 1000;
    await page.addInitScript(watch, sign);
    const began = spentByAll();
    await page.goto(`http://127.0.0.1:${server.address().port}/mesh/ui/#${view}`);
    const shown = await (await page.waitForFunction("globalThis.shownAfter", null, { polling: 50 })).jsonValue();
    found.all.push(spentByAll() - began);
    found.processor.push(Math.round(await spent()));
    found.shown.push(Math.round(shown));
    found.frame.push(Math.round(await page.evaluate(() => performance.getEntriesByName("first-contentful-paint")[0]?.startTime ?? 0)));
    await page.waitForTimeout(REST_MS);
    await page.evaluate(listen);
    const before = await spent();
    await page.waitForTimeout(CHANGES_MS);
    found.change.push(Math.round(((await spent()) - before) / (CHANGES_MS / 100) * 10) / 10);
    found.longest.push(Math.round(await page.evaluate("globalThis.longest")));
    await context.close();
  }
  console.log(`${view}: first paint after ${told(found.frame)}, all that is seen after ${told(found.shown)}; processor until then ${told(found.all)}, of it the page's main thread ${told(found.processor)}`);
  console.log(`100 changes: processor ${told(found.change)}; longest task above 50 ms: ${told(found.longest)}`);
} finally {
  for (const end of ends) await end();
}

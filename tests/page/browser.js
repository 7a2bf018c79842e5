// What the tests share: a trial cluster or a node of their own, and Chromium.

import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { appendFileSync, existsSync } from "node:fs";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { promisify } from "node:util";
import { chromium } from "playwright-core";

export const ROOT = new URL("../..", import.meta.url).pathname;
export const PYTHON = process.env.PYTHON ?? join(ROOT, ".venv/bin/python");
const PATIENCE_MS = 180_000; // what a condition may take on a machine that is busy with something else
// Like `python -m`, but the SDK's warnings show their level, as in a node's log.
const RUN_WITH_LEVELS = `
import logging, runpy, sys
handler = logging.StreamHandler()
handler.setFormatter(logging.Formatter("%(name)s %(levelname)s %(message)s"))
logging.getLogger("crdtmesh").addHandler(handler)
runpy.run_module(sys.argv.pop(1), run_name="__main__", alter_sys=True)`;
const stops = new Map(); // the function that ends each program, by its address
const folders = new Map(); // the temporary folder of each program, by its address

/** Runs `crdtmesh` until the test ends; gives the address that it prints. */
export const start = (test, ...command) => startModule(test, "crdtmesh.cli", ...command);

/** Runs a Python module until the test ends, and returns the first address that it prints. */
export async function startModule(test, ...command) {
  const folder = await mkdtemp(join(tmpdir(), "page-"));
  const program = spawn(PYTHON, ["-c", RUN_WITH_LEVELS, ...command], { env: { ...process.env, TMPDIR: folder }, stdio: ["ignore", "pipe", "pipe"] });
  program.stderr.on("data", (text) => {
    process.stderr.write(text);
    appendFileSync(join(folder, "program.log"), text);
  });
  const ended = once(program, "exit");
  const end = () => (program.kill("SIGTERM"), ended);
  test.after(async () => {
    await end();
    await rm(folder, { recursive: true });
  });
  for await (const line of createInterface({ input: program.stdout })) {
    const address = line.match(/http:\S+/)?.[0];
    if (!address) continue;
    folders.set(address, folder);
    stops.set(address, end);
    return address;
  }
  throw new Error(`${command.join(" ")} ended without an address`);
}

/** Ends the program at this address before its test ends. */
export const stop = (address) => stops.get(address)();

/** Fails if the cluster of the program at this address warns. `caused` has patterns of the warnings that are expected. */
export const assertNoWarnings = (address, ...caused) =>
  promisify(execFile)(PYTHON, ["-m", "tests.node_warnings", folders.get(address), ...caused], { cwd: ROOT });

/** Runs a node until the test ends, with a folder of its own; gives its addresses, {grpc, http}. */
export async function startUp(test, ...settings) {
  const folder = await mkdtemp(join(tmpdir(), "page-"));
  const ports = ["--grpc-port", "--http-port", "--gossip-port", "--link-port"].flatMap((name) => [name, "0"]);
  const command = ["-m", "crdtmesh.cli", "up", "--discovery", "none", "--data-dir", join(folder, "data"), "--identity-dir", folder, ...ports, ...settings];
  const program = spawn(PYTHON, command, { cwd: ROOT, stdio: ["ignore", "pipe", "inherit"] });
  const ended = once(program, "exit");
  test.after(async () => {
    program.kill("SIGTERM");
    await ended;
    await rm(folder, { recursive: true });
  });
  const found = {};
  for await (const line of createInterface({ input: program.stdout })) {
    const [, name, address] = line.match(/^ +(grpc|http) +(\S+)/) ?? [];
    if (name) found[name] = address;
    if (found.http) return found;
  }
  throw new Error("the node ended before it was ready");
}

/** Starts Chromium, wherever it is on the path, until the test ends. */
export async function launch(test) {
  const found = process.env.PATH.split(":").map((folder) => `${folder}/chromium`).find(existsSync);
  const quiet = ["gpu", "quic", "background-networking", "component-update", "sync"].map((each) => `--disable-${each}`);
  const browser = await chromium.launch({ executablePath: found, args: [...quiet, "--no-first-run"] });
  test.after(() => browser.close());
  return browser;
}

/** Opens a page, which takes down what of it fails, or is refused by its own policy. */
export async function open(test, browser, address, options = {}) {
  const context = await browser.newContext({ reducedMotion: "reduce", ...options });
  test.after(() => context.close());
  const page = await context.newPage();
  page.setDefaultTimeout(PATIENCE_MS);
  page.faults = [];
  page.on("pageerror", (error) => page.faults.push(String(error)));
  page.on("console", (message) => message.text().includes("Content Security Policy") && page.faults.push(message.text()));
  await page.goto(address);
  return page;
}

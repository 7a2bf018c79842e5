// Chromium as a phone, with a profile that outlives it, and faults for its sockets.

import assert from "node:assert/strict";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { chromium } from "playwright-core";
import { FOLDER, kill, Machine, PATIENCE_MS, start, until } from "./lan.js";

/**
 * Runs in each page. `goOffline` lasts until `goOnline`, and `lose` names what the next queued call loses. With
 * `missOwnNode`, the next socket to that call's node fails, and later ones are silent for as long as Chromium delays.
 * With `onlyCode`, the sockets of any other link fail.
 */
function addFaults() {
  const sockets = new Set();
  let ownUrl, ownDials = 0;
  globalThis.goOffline = () => {
    globalThis.isOffline = true;
    for (const socket of sockets) socket.close();
  };
  globalThis.goOnline = () => (globalThis.isOffline = false);
  globalThis.WebSocket = class extends WebSocket {
    constructor(url, protocols) {
      const isOwn = globalThis.missOwnNode && !globalThis.isOffline && url === ownUrl;
      const isOtherLink = globalThis.onlyCode && !protocols[1].startsWith(globalThis.onlyCode);
      super(globalThis.isOffline || isOtherLink || (isOwn && !ownDials++) ? url.replace(":9080", ":9081") : url, protocols);
      sockets.add(this);
      const silentUntil = performance.now() + (isOwn ? 3_500 : 0);
      this.addEventListener("message", (event) => performance.now() < silentUntil && event.stopImmediatePropagation());
    }

    send(text) {
      const lost = "send" in JSON.parse(text) && globalThis.lose;
      if (lost !== "request") super.send(text);
      if (!lost) return;
      ownUrl = this.url;
      goOffline();
    }
  };
}

export class Phone {
  faults = [];

  static async on(...flags) {
    const phone = new Phone();
    const quiet = ["gpu", "quic", "background-networking", "component-update", "sync", "dev-shm-usage"].map((each) => `--disable-${each}`);
    const words = ["--headless", "--no-sandbox", "--no-first-run", "--no-proxy-server", "--remote-debugging-port=0", ...quiet, ...flags];
    phone.program = start("chromium", [...words, `--user-data-dir=${join(FOLDER, "profile")}`, "about:blank"]);
    for await (const line of createInterface({ input: phone.program.stderr })) {
      const address = line.match(/ws:\S+/)?.[0];
      if (!address) continue;
      phone.browser = await chromium.connectOverCDP(address);
      phone.program.stderr.resume();
      [phone.profile] = phone.browser.contexts();
      return phone;
    }
    throw new Error("Chromium did not start");
  }

  /** Opens a tab, by default with the storage of another phone. */
  async open(address, context, prepare = () => {}) {
    const page = await (context ?? (await this.browser.newContext())).newPage();
    page.setDefaultTimeout(PATIENCE_MS);
    page.on("pageerror", (error) => this.faults.push(String(error)));
    page.until = (condition, argument) => page.waitForFunction(condition, argument, { polling: 50 });
    await page.addInitScript(addFaults);
    await prepare(page);
    await page.goto(address);
    return page;
  }

  /** Opens a link, and waits until its page is live. */
  async signIn(link, context) {
    const page = await this.open(link, context);
    await page.until(() => globalThis.state?.state === "live" && globalThis.lines);
    return page;
  }

  async kill() {
    await kill(this.program);
    assert.deepEqual(this.faults, []);
  }
}

/** Waits until the page has put its files into the browser's cache. */
export const cached = (page) =>
  until(() =>
    page.evaluate(async () => {
      const done = (request) => new Promise((resolve) => (request.onsuccess = () => resolve(request.result)));
      return done((await done(indexedDB.open("crdtmesh"))).transaction("values").objectStore("values").get("release"));
    }),
  );

/** Follows the manual's first commands in a project of `crdtmesh new inn --page`, and orders on its page. */
export async function firstMinutes(phone, project, serve = async () => []) {
  const laptop = new Machine(project, join(process.env.PROJECTS, project, "inn"));
  await laptop.up("--www-plain");
  const link = await laptop.invite("ann", "inn/waiter", ...(await serve(laptop)));
  assert.ok(link.startsWith(`http://${laptop.address}:`), link);
  const page = await phone.open(link);
  await page.getByText("ann: live, 0 unsent").waitFor();
  assert.equal(new URL(page.url()).hash, "");
  for (const dish of ["<b>Soup</b>", " "]) {
    await page.getByLabel("Dish").fill(dish);
    await page.getByRole("button", { name: "Order" }).click();
    await page.getByText(dish.trim() ? `${dish}, for ann` : "Name a dish").waitFor();
  }
  await page.getByRole("button", { name: "Dismiss" }).click();
  await page.getByText("Name a dish").waitFor({ state: "detached" });
  await page.context().close();
  assert.deepEqual(laptop.warnings, []);
  await laptop.cutPower();
}

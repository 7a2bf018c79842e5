// A LAN for one test file: each machine has a network namespace and a home folder, and the phones are in this process's
// namespace. It runs only below the `unshare` of run.sh.

import assert from "node:assert/strict";
import { execFile, execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { cpSync, mkdirSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import { PYTHON, ROOT } from "../browser.js";

export const PATIENCE_MS = 120_000;
export const FOLDER = mkdtempSync(join(tmpdir(), "lan-"));
export const WWW = join(FOLDER, "www");
const groups = new Set();

const ip = (lines, ...options) => execFileSync("ip", [...options, "-batch", "-"], { input: lines.join("\n") });

assert.ok(process.env.PROJECTS, "start these tests with run.sh");
execFileSync("mount", ["-t", "tmpfs", "tmpfs", "/run"]); // where `ip` lists its namespaces
ip(["link set lo up", "link add lan up type bridge", "address add 10.7.0.1/24 dev lan"]);

/** Starts a program in a process group of its own, which `kill` and `cleanUp` end. */
export function start(command, words, options) {
  const program = spawn(command, words, { detached: true, stdio: ["ignore", "pipe", "pipe"], ...options });
  groups.add(program);
  program.ended = once(program, "exit");
  return program;
}

export async function kill(program) {
  if (!groups.delete(program)) return;
  try {
    process.kill(-program.pid, "SIGKILL");
  } catch {} // it has ended by itself
  await program.ended;
}

export async function cleanUp() {
  await Promise.all([...groups].map(kill));
  rmSync(FOLDER, { recursive: true, maxRetries: 5 });
}

/** Returns the first truthy result of `check`, which may throw until then. */
export async function until(check) {
  for (const ends = Date.now() + PATIENCE_MS; ; await sleep(100)) {
    try {
      const found = await check();
      assert.ok(found, `never true: ${check}`);
      return found;
    } catch (error) {
      if (Date.now() > ends) throw error;
    }
  }
}

export class Machine {
  static #count = 0;
  log = "";

  constructor(name, cwd = FOLDER) {
    this.name = name;
    this.cwd = cwd;
    this.address = `10.7.0.${11 + Machine.#count++}`;
    this.url = `http://${this.address}:9080`;
    this.home = join(FOLDER, name);
    this.identity = join(this.home, ".config/crdtmesh/crdtmesh");
    const { PATH, GOCACHE, GOMODCACHE, PYTHONPYCACHEPREFIX } = process.env;
    this.env = { PATH, GOCACHE, GOMODCACHE, PYTHONPYCACHEPREFIX, HOME: this.home, CRDTMESH_NAME: name };
    mkdirSync(this.home);
    ip([`netns add ${name}`, `link add ${name} up master lan type veth peer name eth0 netns ${name}`]);
    this.ip("link set lo up", "link set eth0 up", `address add ${this.address}/24 dev eth0`, "route add default via 10.7.0.1");
  }

  ip(...lines) {
    ip(lines, "-netns", this.name);
  }

  /** Starts a program on this machine. */
  start(...words) {
    const program = start("ip", ["netns", "exec", this.name, ...words], { cwd: this.cwd, env: this.env });
    program.stderr.on("data", (text) => (this.log += text));
    return program;
  }

  /** Runs `crdtmesh`, and returns its output. */
  async run(...words) {
    const command = ["netns", "exec", this.name, PYTHON, "-m", "crdtmesh", ...words];
    return (await promisify(execFile)("ip", command, { cwd: this.cwd, env: this.env, timeout: PATIENCE_MS })).stdout;
  }

  async invite(holder, template = "inn/waiter", ...options) {
    return (await this.run("pages", "invite", holder, template, "--timeout", "60", ...options)).trim();
  }

  async up(...settings) {
    this.node = this.start(PYTHON, "-m", "crdtmesh", "up", ...settings);
    for await (const line of createInterface({ input: this.node.stdout })) if (line.includes("is ready")) return void this.node.stdout.resume();
    assert.fail(`${this.name} did not start:\n${this.log}`);
  }

  async cutPower() {
    const others = execFileSync("ip", ["netns", "pids", this.name], { encoding: "utf8" }).match(/\d+/g) ?? [];
    await kill(this.node);
    for (const pid of others) {
      try {
        process.kill(Number(pid), "SIGKILL");
      } catch {} // it was in the node's group
    }
  }

  /** Drops, or passes again, what it sends to these machines. The phones still reach it. */
  partition(others, verb = "add") {
    this.ip(...others.map((other) => `route ${verb} blackhole ${other.address}`));
  }

  get warnings() {
    return this.log.split("\n").filter((line) => /WARNING|ERROR|Traceback/.test(line));
  }
}

/** A socket as the page's script opens it, without the script. */
export class Socket {
  #replies = [];
  #lastId = 0;

  /** Resolves once the node has accepted or refused the link. */
  static async open(machine, link, secret = "a".repeat(32)) {
    const made = new Socket();
    made.socket = new WebSocket(`ws://${machine.address}:9080/mesh/socket`, ["crdtmesh.1", `${link.split("=")[1]}.${secret}`]);
    await new Promise((resolve) => {
      made.socket.onclose = ({ code }) => resolve((made.closeCode = code));
      const parts = {};
      made.socket.onmessage = ({ data }) => {
        let message = JSON.parse(data);
        if ("part" in message) {
          const { id, part, more } = message, text = (parts[id] ?? "") + part;
          parts[id] = more ? text : "";
          if (more) return;
          message = JSON.parse(text);
        }
        if (message.hello) resolve((made.hello = message.hello));
        else made.#replies.push(message);
      };
    });
    return made;
  }

  /** Waits until the sign-in has reached that node. */
  static accepted(machine, link) {
    return until(() => Socket.open(machine, link).then((socket) => socket.hello && socket));
  }

  post(request) {
    this.socket.send(JSON.stringify({ id: ++this.#lastId, ...request }));
    return this.#lastId;
  }

  /** Returns the next value or error for a request. */
  async reply(id) {
    const at = () => this.#replies.findIndex((each) => each.id === id);
    await until(() => at() >= 0 || this.closeCode);
    assert.ok(at() >= 0, `closed with ${this.closeCode}`);
    const [reply] = this.#replies.splice(at(), 1);
    return reply.error ?? reply.value;
  }

  ask(request) {
    return this.reply(this.post(request));
  }
}

/** Three nodes with certificates and the actors of inn.py. The first has the CA's key. */
export async function startInn() {
  const machines = ["bar", "kitchen", "terrace"].map((name) => new Machine(name));
  const [bar] = machines;
  cpSync(join(import.meta.dirname, "www"), WWW, { recursive: true });
  cpSync(join(import.meta.dirname, "inn.py"), join(FOLDER, "inn.py"));
  cpSync(join(ROOT, "crdtmesh/edge/pages/script/mesh.js"), join(WWW, "mesh.js"));
  await bar.run("certs", "init");
  for (const machine of machines) await bar.run("certs", "issue", machine.name);
  for (const machine of machines.slice(1)) {
    for (const file of ["authority.pem", "gossip.keys", "cluster.secret", `nodes/${machine.name}.pem`]) {
      mkdirSync(join(machine.identity, "nodes"), { recursive: true, mode: 0o700 });
      cpSync(join(bar.identity, file), join(machine.identity, file));
    }
  }
  const up = (machine, ...settings) =>
    machine.up(
      ...["--bind", machine.address, "--discovery", "static", "--expected-nodes", "3", "--actors", "inn:system", "--www", WWW],
      ...machines.filter((other) => other !== machine).flatMap((other) => ["--join", `${other.address}:7946`]),
      ...(settings.length ? settings : ["--www-plain"]),
    );
  await Promise.all(machines.map((machine) => up(machine)));
  const link = await until(() => bar.invite("test", "inn/ledger"));

  /** Calls the actor `ledger` at a node. */
  async function ledger(machine, call, argument) {
    const socket = await Socket.accepted(machine, link);
    return socket.ask({ call, argument }).finally(() => socket.socket.close());
  }
  const invite = (machine, holder) => ledger(machine, "invite", holder);
  const rows = (machine, table, where = {}) => until(() => ledger(machine, "rows", { table, where }).then((found) => Array.isArray(found) && found));
  const sync = (machine) => until(async () => (await ledger(machine, "sync")) === null);

  /** Waits until all nodes are linked, have a majority, and know each other's URLs. */
  async function whole() {
    for (const machine of machines) {
      const socket = await Socket.accepted(machine, link);
      await until(() => socket.hello.is_ready && socket.hello.has_majority && !socket.hello.missing.length && socket.hello.urls.length === 3);
      socket.socket.close();
    }
  }
  await whole();
  return { machines, up, ledger, invite, rows, sync, whole };
}

// What the page knows: filled by the stream of events, read by the views.

import { parse, stringify } from "./json.js";

export const store = {
  /** Nodes that can be asked here, by name: {is_reached, status, members, heard}. */
  nodes: {},
  /** Entries by node, then by system/key/type. */
  entries: {},
  /** The key that is watched on its own, {system, key, entries}, with its entries in the same form; or null. */
  selected: null,
  /** Faults and load of a trial cluster; null for any other. */
  trial: null,
  /** Whether this is the page of a trial cluster; null until that is known, and `problem` says why it isn't. */
  isTrial: null,
  problem: null,
  /** Null until it is known. */
  isConnected: null,
  /** Systems whose state is followed. */
  systems: [],
  /** Operations of all data types; see `operationsOf`. */
  types: null,
  /** Grows with everything that comes. */
  version: 0,
};

const readers = new Set();
let isDue = false;
// Drawing takes a fifth of the time at most, however much comes.
const REST = 4;
let restUntil = 0;

/** Has a function called after changes, once for each picture that the screen shows. */
export function onChange(reader) {
  readers.add(reader);
  return () => readers.delete(reader);
}

export function changed() {
  store.version++;
  if (isDue) return;
  isDue = true;
  const wait = restUntil - performance.now();
  if (wait > 0) setTimeout(() => requestAnimationFrame(draw), wait);
  else requestAnimationFrame(draw);
}

async function draw() {
  isDue = false;
  const began = performance.now();
  for (const reader of readers) reader();
  await null; // preact draws behind this function
  restUntil = performance.now() + REST * (performance.now() - began);
}

export const nameOf = (entry) => `${entry.system}/${entry.key}\n${entry.type}`;

/** Applies an event of a watch to its node's entries. They are `isWhole` once the snapshot has ended. */
function apply(byNode, event) {
  const entries = (byNode[event.node] ??= new Map());
  if (event.kind === "snapshot") {
    for (const [name, entry] of entries) if (entry.system === event.in) entries.delete(name);
    entries.isWhole = false;
  } else if (event.kind === "complete") entries.isWhole = true;
  else if (event.kind === "deleted" || event.kind === "absent") entries.delete(nameOf(event));
  else if (event.key) entries.set(nameOf(event), event);
}

const take = {
  node(told) {
    const before = store.nodes[told.node];
    const heard = told.is_reached ? Date.now() : before?.heard;
    store.nodes[told.node] = told.is_reached ? { ...told, heard } : { ...before, ...told, heard };
  },
  state: (event) => apply(store.entries, event),
  entry: (event) => apply(store.selected.entries, event),
  trial(told) {
    store.trial = told;
  },
};

let source = null;
let lastId = "";

/** Follows what moves, from where it was; a hidden page doesn't. */
export function follow(systems) {
  if (source && systems.join("\n") === store.systems.join("\n")) return;
  store.systems = systems;
  source?.close();
  if (document.hidden) return;
  const query = new URLSearchParams(systems.map((system) => ["system", system]));
  if (lastId) query.set("after", lastId);
  if (store.selected) {
    query.set("entry_system", store.selected.system);
    query.set("entry_key", store.selected.key);
  }
  query.set("batch", "");
  source = new EventSource(`/mesh/v1/events?${query}`);
  source.onopen = () => {
    store.isConnected = true;
    changed();
  };
  source.onerror = () => {
    store.isConnected = false;
    changed();
  };
  source.addEventListener("batch", (event) => {
    lastId = event.lastEventId || lastId;
    for (const [name, told] of parse(event.data)) take[name]?.(told);
    changed();
  });
}

/** Watches one key on its own, in place of the previous one. Without a key, it ends that watch. */
export function watchKey(system, key) {
  if (!key && !store.selected) return;
  store.selected = key ? { system, key, entries: {} } : null;
  rest();
  follow(store.systems);
}

export function rest() {
  source?.close();
  source = null;
}

/** The key of an instance's state is its template and its name, with the unit separator between them. */
export function splitKey(key) {
  const at = key.indexOf("\x1f");
  return at < 0 ? { name: key, parent: "" } : { name: key.slice(at + 1), parent: key.slice(0, at) };
}

/** A key for people: instances are shown in a folder of their template, and control characters as their symbols. */
export const readableKey = (key) => key.replaceAll("\x1f", "/").replace(/[\0-\x1e]/g, (each) => String.fromCharCode(0x2400 + each.charCodeAt(0)));

/** An entry, as paths below `/mesh/v1/` name it. */
export function pathOf({ system, key, type }) {
  return `${encodeURIComponent(system)}?${new URLSearchParams({ key, type })}`;
}

/** Applies one operation to an entry at a node. The type is in the body, so the node would report it as ignored in the path. */
export function updateEntry({ system, key, type }, node, name, values) {
  return ask(`state/${encodeURIComponent(system)}?${new URLSearchParams({ key, node })}`, { type, operations: [{ name, arguments: values }] });
}

/** Asks for JSON; throws an error with the node's own words. */
export async function ask(path, body, method = body === undefined ? "GET" : "POST", headers = {}) {
  const options = { method, headers: { "Content-Type": "application/json", ...headers } };
  if (body !== undefined) options.body = stringify(body);
  const response = await fetch(`/mesh/v1/${path}`, options);
  const told = parse(await response.text());
  if (!response.ok) throw Object.assign(new Error(told.error.message), told.error);
  return told;
}

/** The operations of a data type, with the names of their arguments; null until they are there. */
export function operationsOf(type) {
  if (!store.types) {
    store.types = {};
    ask("types").then(({ types }) => (store.types = types), () => (store.types = null)).then(changed);
  }
  return store.types[type] ?? null;
}

/** A command for a node. In a trial it names the endpoint, because the default one may be the user's own node. */
export const commandAt = (node, command) => (store.trial ? `${command} --endpoint ${store.trial.endpoints[node]}` : command);

// `crypto.randomUUID` needs a secure origin.
export const newOperationId = () => crypto.getRandomValues(new Uint32Array(2)).join("-");

/** Changes whenever a fault of the trial cluster begins or ends. A refusal from before then no longer holds. */
export const faults = () => stringify([store.trial.cuts, store.trial.nodes]);

/** Presses a button of the trial cluster, whose answer shows at once. */
export async function press(name, fields = {}) {
  store.trial = await ask(`trial/${name}`, fields);
  changed();
}

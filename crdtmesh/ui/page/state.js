// State: a system's tables, streams and keys, and one entry with its value on every node, who wrote it, and its operations.

import { html, useEffect, useRef, useState } from "./vendor/preact.js";
import { useAnswer } from "./answer.js";
import { Collections, useCollections } from "./collections.js";
import { Events } from "./events.js";
import { hueOf, meshNames, NodeMenu, nodeNames, NoSpeaker, speaker } from "./graph.js";
import { History } from "./history.js";
import { stringify } from "./json.js";
import { Keys, tableOf, usePage } from "./keys.js";
import { route, select, useDefault } from "./route.js";
import { ask, nameOf, operationsOf, pathOf, readableKey, splitKey, store, updateEntry, watchKey } from "./store.js";
import { Stream } from "./stream.js";
import { Table } from "./table.js";
import { Box, cut, OPAQUE, readable, short, typed, Value } from "./value.js";

const enc = encodeURIComponent;
const parametersOf = ({ system, key, type }) => ({ system, key, type });

// Each is asked again whenever the entry changes, which in a large mesh is for those to want who need it.
const PEERS_AT_FIRST = 8;

/** The nodes that have to be asked over the mesh. */
function peersAsked() {
  const asked = nodeNames();
  const peers = store.nodes[asked[0]]?.status?.peers ?? [];
  return asked.length > 1 ? [] : peers.filter((peer) => peer.is_linked).map((peer) => peer.name);
}

/** Asks every node for what it knows of an entry: each itself where that is possible, else over the mesh. `take` gets each answer as it comes. */
function explain(entry, peers, take) {
  const get = (more) => ask(`explain/${pathOf(entry)}${more}`).catch((error) => ({ error: error.message }));
  return Promise.all([
    ...nodeNames().map(async (node) => take(node, await get(`&node=${enc(node)}`))),
    ...peers.map(async (peer) => take(peer, (await get(`&peer=${enc(peer)}`)).peer ?? { error: "no answer" })),
  ]);
}

/** How the nodes that have answered compare: {text, isBad}. */
function compared(sides) {
  const heard = sides.filter((side) => "fingerprint" in side && !side.isOutdated);
  const watched = sides.filter((side) => !side.error && side.watched !== undefined);
  if (sides.length < 2) return null;
  if (new Set(heard.map((side) => side.fingerprint)).size > 1 || new Set(watched.map((side) => side.watched)).size > 1) return { text: "they differ", isBad: true };
  if (heard.length === sides.length) return { text: "all equal" };
  return heard.length > 1 ? { text: `equal on ${heard.length} of ${sides.length}` } : null;
}

function Sides({ entry }) {
  const held = nodeNames().map((node) => store.selected?.entries[node]?.get(entry.name));
  const [isWhole, askAll] = useState(false);
  const heard = useRef({}).current; // the last answer of each node stays until the next one is there
  const all = peersAsked();
  const peers = isWhole ? all : all.slice(0, PEERS_AT_FIRST);
  const asked = [...nodeNames(), ...peers];
  const answering = asked.filter((name) => store.nodes[name]?.is_reached ?? true).join("\n"); // who comes or goes is asked anew
  const away = meshNames().filter((name) => !asked.includes(name) && !all.includes(name)).slice(0, PEERS_AT_FIRST);
  // The watches bring values sooner than the answers do. An answer about an earlier value must not describe a later one.
  const watched = new Map(nodeNames().map((node, at) => [node, stringify(held[at]?.value)]));
  useAnswer((tell) => explain(entry, peers, (node, told) => {
    heard[node] = { ...told, about: watched.get(node) };
    tell({}); // has it drawn
  }), entry.name, [answering, ...held]);
  const isOutdated = (node) => heard[node]?.about !== undefined && heard[node].about !== watched.get(node);
  const sideOf = (node) => ({ node, watched: watched.get(node), isOutdated: isOutdated(node), ...(heard[node] ?? { error: "asking…" }) });
  const sides = [...asked.map(sideOf), ...away.map((node) => ({ node, error: "unreachable" }))];
  const names = Object.fromEntries(sides.flatMap((side) => side.writers ?? []).filter((writer) => writer.node).map((writer) => [writer.replica_id, writer.node]));
  const writersOf = (side) => (side.writers ?? []).filter((writer) => writer.live_count).map(({ replica_id: id }) => names[id] ?? `run ${id.slice(0, 6)}`);
  const result = compared(sides);
  return html`<h3>On each node ${result && html`<span class=${`pill ${result.isBad ? "cut" : ""}`}>${result.text}</span>`}</h3>
    <ul class="sides">${sides.map((side) => html`<${Box} as="li" key=${side.node} class=${hueOf(side.node)}>
      <h4>${side.node}</h4>
      ${side.error ? html`<p class="quiet">${side.error}</p>` : side.found ? html`<${Value} value=${readable(entry.type, (store.selected?.entries[side.node]?.get(entry.name) ?? side).value)} />` : html`<p class="quiet">no such entry</p>`}
      ${!side.isOutdated && writersOf(side).length > 0 && html`<p class="quiet small">written by ${[...new Set(writersOf(side))].join(", ")}</p>`}
    </${Box}>`)}</ul>
    ${peers.length < all.length && html`<button onClick=${() => askAll(true)}>Ask the other ${all.length - peers.length} nodes, too</button>`}`;
}

/** What was typed for an argument, as arguments: a list is taken apart where there may be several. */
function argumentsFrom(type, name, text) {
  if (type === "Text" && name === "text") return [text];
  const value = typed(text === "" && name.includes("=") ? name.split("=")[1] : text);
  return name.startsWith("*") && Array.isArray(value) ? value : [value];
}

function Operations({ entry, node }) {
  const operations = operationsOf(entry.type) ?? {};
  const [name, pick] = useState();
  const [told, tell] = useState(null);
  const chosen = name in operations ? name : Object.keys(operations)[0];
  const update = async (operation, values) => {
    try {
      const { is_changed } = await updateEntry(entry, node, operation, values);
      tell({ text: is_changed ? "Done." : "It had no effect." });
    } catch (error) {
      tell({ text: error.message, isBad: true });
    }
  };
  const submit = (event) => {
    event.preventDefault();
    if (chosen === "clear" && !confirm(`Clear ${readableKey(entry.key)} on all nodes?`)) return;
    // Only the last optional arguments can be left out. An earlier one gets its default, or the others would shift.
    const all = [...new FormData(event.target).entries()];
    const given = all.slice(0, all.findLastIndex(([argument, text]) => text !== "" || !/[=*]/.test(argument)) + 1);
    update(chosen, given.flatMap(([argument, text]) => argumentsFrom(entry.type, argument, text)));
  };
  if (!chosen) return null;
  return html`${entry.type === "MVRegister" && entry.value?.length > 1 && html`<div class="settle">
      <p>These values were written concurrently. Choose the one to keep.</p>
      ${entry.value.map((value) => html`<button class="main" onClick=${() => update("resolve", [value])}>Keep ${cut(short(value), 200)}</button>`)}</div>`}
    <h3>Change it</h3>
    <form class="operation" onSubmit=${submit}>
      <label>Operation<select value=${chosen} onChange=${(event) => pick(event.target.value)}>${Object.keys(operations).map((each) => html`<option value=${each}>${each}</option>`)}</select></label>
      ${(operations[chosen] ?? []).map((argument) => html`<label key=${chosen + argument}>${argument.replace(/[=*].*/, "") || argument.slice(1)}
        <input name=${argument} placeholder=${argument.startsWith("*") ? 'milk, or ["north", 2]' : argument.split("=")[1] ?? ""} autocomplete="off" /></label>`)}
      <button class="main">${chosen}</button>
    </form>
    <p class=${told?.isBad ? "bad small" : "quiet small"} role="status">${told?.text ?? (entry.type !== "Text" && "A number or other JSON is taken as such; all else is text.")}</p>`;
}

export function State() {
  operationsOf(""); // they come while the entries do
  if (!speaker()) return html`<${NoSpeaker} />`;
  const wanted = route().parameters.node;
  const node = store.nodes[wanted]?.is_reached ? wanted : speaker();
  const systems = [...new Set(Object.values(store.nodes).flatMap((each) => each.status?.systems ?? []).map((each) => each.system))];
  const current = route().parameters.system ?? store.systems[0] ?? systems.find((each) => !each.startsWith("_")) ?? systems[0];
  if (!current) return html`<p class="wait">Nothing here yet.</p>`;
  return html`${store.nodes[wanted]?.is_reached === false && html`<p class="card about bad" role="alert">${wanted} does not answer, so this is the copy of ${node}.</p>`}
    <${System} key=${current} node=${node} systems=${[...new Set([...systems, current])].sort()} current=${current} />`;
}

/** One system: the table or the stream that the URL names, or else its entries. */
function System({ node, systems, current }) {
  const { table, stream, node: wanted } = route().parameters;
  const collections = useCollections(node, current);
  const place = { system: current, node: wanted };
  const menu = nodeNames().length > 1 && html`<${NodeMenu} title="Copy of" node=${node} choose=${(name) => select("state", { ...route().parameters, node: name })} />`;
  if (!table && !stream) return html`<${Entries} node=${node} systems=${systems} place=${place} collections=${collections}>${menu}</${Entries}>`;
  return html`<${table ? Table : Stream} key=${table ?? stream} node=${node} place=${place} name=${table ?? stream} collections=${collections}>${menu}<//>`;
}

/** The stored key that a URL means. `trees/t1` is a plain key if there is one, and otherwise a row or an instance. */
function useStoredKey(node, system, key) {
  const isAmbiguous = Boolean(key?.includes("/")) && !key.includes("\x1f");
  const exists = (each) => ask(`state/${enc(system)}?${new URLSearchParams({ node, prefix: each, limit: 1 })}`).then(({ entries }) => entries[0]?.key === each, () => false);
  const nested = key?.replace("/", "\x1f");
  return useAnswer(async () => isAmbiguous && !(await exists(key)) && (await exists(nested)) && nested, key, []) || key;
}

function RowLink({ entry, place }) {
  const { name, parent } = splitKey(entry.key);
  return html`<p class="operation"><button class="main" onClick=${() => select("state", { ...place, table: parent, row: name })}>Edit it in its table</button></p>`;
}

/** Watches the selected key, and returns its entry, which stays on the page when it is deleted. A URL may omit the type. */
function useEntry(node, { system, key, type }, listed) {
  useEffect(() => watchKey(system, key), [system, key]);
  useEffect(() => () => watchKey(), []);
  const last = useRef(); // shown while the watch starts again
  const isWanted = (entry) => entry && entry.key === key && (!type || entry.type === type);
  const { selected } = store;
  const watched = selected?.system === system && selected.key === key ? selected.entries[node] : undefined;
  const seen = useRef(new Set()).current;
  last.current = watched?.isWhole
    ? [...watched.values()].find(isWanted) ?? { system, key, type: type ?? "", isGone: true, wasThere: seen.has(`${node}/${key}`) }
    : [last.current, ...listed].find(isWanted);
  if (watched?.isWhole && !last.current.isGone) seen.add(`${node}/${key}`);
  return last.current;
}

function Entries({ node, systems, place, collections, children }) {
  const { system: current, node: wanted } = place;
  const { type } = route().parameters;
  const key = useStoredKey(node, current, route().parameters.key);
  const page = usePage(node, current);
  const [first] = page.entries;
  useDefault("state", !key && first && parametersOf(first));
  const found = useEntry(node, { system: current, key, type }, page.entries);
  const chosen = found && { ...found, name: nameOf(found) };
  // An opaque state gets no form: a plain value in its place would be unreadable for its actor.
  const isOpaque = chosen?.type === OPAQUE && typeof chosen.value?.["@type"] === "string";
  return html`<div class="state">
    <section class="card keys" aria-label="Keys">
      <label>System<select value=${current} onChange=${(event) => select("state", { system: event.target.value, node: wanted })}>${systems.map((each) => html`<option value=${each}>${each}</option>`)}</select></label>
      ${children}
      <${Collections} collections=${collections} place=${place} />
      <${Keys} page=${page} hasCollections=${collections.tables.length + collections.streams.length > 0} chosen=${chosen} choose=${(entry) => select("state", { ...parametersOf(entry), node: wanted })} />
    </section>
    ${chosen && html`<section class="card entry" aria-label=${readableKey(chosen.key)}>
      <header><h2>${readableKey(chosen.key)}</h2><span class="pill">${isOpaque ? "single-writer state" : chosen.type}</span></header>
      <${Box} class="whole">${chosen.isGone ? html`<span class="quiet">${chosen.wasThere ? "this entry no longer exists" : `${node} does not have this entry`}</span>` : html`<${Value} value=${readable(chosen.type, chosen.value)} />`}</${Box}>
      <${isOpaque ? Events : tableOf(chosen) ? RowLink : Operations} key=${chosen.name} entry=${chosen} node=${node} place=${place} />
      <${Sides} key=${chosen.name} entry=${chosen} />
      <${History} key=${chosen.name} isOpaque=${isOpaque} entry=${chosen} node=${node} />
    </section>`}
  </div>`;
}

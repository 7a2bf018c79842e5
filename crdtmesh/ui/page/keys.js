// A system's keys, one page at a time, with a search by prefix. The cost does not depend on the size of the system.

import { html, useEffect, useState } from "./vendor/preact.js";
import { usePolling } from "./polling.js";
import { Pager, Rows } from "./rows.js";
import { ask, nameOf, readableKey, splitKey } from "./store.js";
import { cut, readable, short } from "./value.js";

const PAGE_SIZE = 200;
const FIRST_PAGE = { range: 0, after: "" };

/** The stored prefixes that a typed one may mean, in their order. `order/7` is an instance of `order`, or a plain key. */
const rangesOf = (prefix) => [...new Set([prefix.replace("/", "\x1f"), prefix])];

/** The table of an entry that is a row; otherwise empty. */
export const tableOf = (entry) => (entry.type === "Row" ? splitKey(entry.key).parent : "");

/** The first possible key after a table's rows. A space follows the unit separator. */
const keyAfter = (table) => `${table} `;

/** Loads a page without the rows of tables, which have their own view and could fill thousands of pages. */
async function loadWithoutRows({ node, system, start }) {
  const entries = [];
  let next = start;
  do {
    const query = new URLSearchParams({ node, after: next.after, start: next.key ?? "", limit: PAGE_SIZE });
    const page = await ask(`state/${encodeURIComponent(system)}?${query}`);
    entries.push(...page.entries.filter((entry) => !tableOf(entry)));
    const table = page.next && page.entries.length > 0 && tableOf(page.entries.at(-1));
    next = table ? { ...FIRST_PAGE, key: keyAfter(table) } : page.next && { range: 0, after: page.next };
    if (!table) break;
  } while (entries.length < PAGE_SIZE);
  return { entries, next };
}

/** Loads the page that begins at `start`. Returns its entries, and the start of the next page if there is one. */
async function loadPage({ node, system, prefix, start }) {
  if (!prefix) return loadWithoutRows({ node, system, start });
  const ranges = rangesOf(prefix);
  const entries = [];
  for (let range = start.range; range < ranges.length; range++) {
    const after = range === start.range ? start.after : "";
    const query = new URLSearchParams({ node, prefix: ranges[range], after, limit: PAGE_SIZE });
    const page = await ask(`state/${encodeURIComponent(system)}?${query}`);
    entries.push(...page.entries);
    if (page.next) return { entries, next: { range, after: page.next } };
  }
  return { entries };
}

/** The current page of a system's entries, and the functions that change it. `back` and `forward` are falsy at the ends. */
export function usePage(node, system) {
  const [{ prefix, starts }, go] = useState({ prefix: "", starts: [FIRST_PAGE] });
  const wanted = { node, system, prefix, start: starts.at(-1) };
  const query = JSON.stringify(wanted);
  const [response] = usePolling(() => loadPage(wanted), query);
  const isLoaded = response?.query === query;
  return {
    entries: response?.entries ?? [],
    problem: response?.problem,
    query: response?.query,
    number: starts.length,
    isLoaded,
    prefix,
    search: (text) => go({ prefix: text, starts: [FIRST_PAGE] }),
    back: starts.length > 1 && (() => go({ prefix, starts: starts.slice(0, -1) })),
    forward: isLoaded && response.next && (() => go({ prefix, starts: [...starts, response.next] })),
  };
}

/** The paths of the folders that contain a key, outermost first. */
function foldersOf(key) {
  const names = readableKey(key).split("/").slice(0, -1);
  return names.map((_, depth) => `${names.slice(0, depth + 1).join("/")}/`);
}

/** Folders and entries as rows, in order. The contents of closed folders are left out. */
function rowsOf(entries, isOpen) {
  const rows = [];
  const seen = new Set();
  for (const entry of entries) {
    const key = readableKey(entry.key);
    const folders = foldersOf(entry.key);
    for (const [depth, path] of folders.entries()) {
      if (!seen.has(path)) rows.push({ path, name: path.slice(folders[depth - 1]?.length), depth });
      seen.add(path);
      if (!isOpen(path)) break;
    }
    if (folders.every(isOpen)) rows.push({ entry, name: key.slice(folders.at(-1)?.length) || key, depth: folders.length });
  }
  return rows;
}

/** A page as a tree. `chosen` is the selected entry, whose value is newer than the page's. */
export function Keys({ page, chosen, choose, hasCollections }) {
  const [toggled, setToggled] = useState(new Map());
  const open = (paths, isOpen) => setToggled((before) => new Map([...before, ...paths.map((path) => [path, isOpen])]));
  useEffect(() => open(foldersOf(chosen?.key ?? ""), true), [chosen?.key]);
  const hasPages = Boolean(page.back || page.forward);
  // A page or a search result often lies within one folder, which would hide all of it.
  const isOpen = (path) => toggled.get(path) ?? (hasPages || page.prefix !== "");
  const rows = rowsOf(page.entries, isOpen).map(({ path, entry, name, depth }) => {
    if (path) return { key: path, name, depth, isOpen: isOpen(path), choose: () => open([path], !isOpen(path)) };
    const isChosen = nameOf(entry) === chosen?.name;
    const { value } = isChosen && !chosen.isGone ? chosen : entry;
    return { key: nameOf(entry), name, depth, isChosen, choose: () => choose(entry), value: () => cut(short(readable(entry.type, value)), 80) };
  });
  const empty = page.prefix ? "No key starts with this. An instance's key is template/name." : hasCollections ? "No other entries." : "Nothing here yet.";
  return html`<input type="search" placeholder="Start of a key" aria-label="Find a key" value=${page.prefix} onInput=${(event) => page.search(event.target.value)} />
    ${page.problem && html`<p class="bad small" role="alert">${page.problem}</p>`}
    ${hasPages && html`<${Pager} page=${page} />`}
    <${Rows} key=${page.query} rows=${rows} label=${`${page.entries.length} entries`} empty=${page.isLoaded ? empty : "Loading…"} />`;
}

// The tables and streams of a system, with their sizes.

import { html } from "./vendor/preact.js";
import { usePolling } from "./polling.js";
import { select } from "./route.js";
import { ask } from "./store.js";
import { counted } from "./value.js";

// Counting a million rows takes a node two seconds.
const POLL_MS_MAX = 60_000;

export const amount = (count, noun) => `${counted(count)} ${noun}${count === 1 ? "" : "s"}`;

/** Returns {tables, streams, problem, isLoaded, poll}. */
export function useCollections(node, system) {
  const path = `${encodeURIComponent(system)}?${new URLSearchParams({ node })}`;
  const load = async () => Object.assign(...(await Promise.all([ask(`tables/${path}`), ask(`streams/${path}`)])));
  const [response, poll] = usePolling(load, path, POLL_MS_MAX);
  return { tables: [], streams: [], ...response, isLoaded: Boolean(response?.query), poll };
}

/** `place` has the URL's parameters that name the system and the node. */
export function Collections({ collections: { tables, streams, problem }, place }) {
  const list = (title, kind, all, sizeOf) => all.length > 0 && html`<div class="collections" role="group" aria-label=${title}><h2>${title}</h2>
    ${all.map((each) => html`<button key=${each.name} onClick=${() => select("state", { ...place, [kind]: each.name })}>
      <span>${each.name}</span> <span class="quiet">${sizeOf(each)}</span></button>`)}</div>`;
  return html`${list("Tables", "table", tables, (table) => amount(table.rows, "row"))}
    ${list("Streams", "stream", streams, (stream) => amount(stream.records, "record"))}
    ${problem && html`<p class="bad small">Tables and streams can't be listed: ${problem}</p>`}`;
}

/** The heading of a table or a stream, with the way back to its system. */
export const Heading = ({ place, name, size, children }) => html`<header>
  <button onClick=${() => select("state", place)} aria-label=${`Back to ${place.system}`}>‹ ${place.system}</button>
  <h2>${name}</h2>${size && html`<span class="pill">${size}</span>`}<div class="tools">${children}</div></header>`;

// The event history of an actor, the newest event first, in pages.

import { html, useState } from "./vendor/preact.js";
import { useAnswer } from "./answer.js";
import { ask, splitKey } from "./store.js";
import { counted, payload, short, Value } from "./value.js";

const enc = encodeURIComponent;
const PAGE = 20;
// A value that is longer than this on one line is folded.
const LINE_CHARS = 120;

function Event({ event }) {
  const line = event.value === null ? "" : short(payload(event.value));
  const by = [event.name && event.action, event.caller !== "local" && event.caller].filter(Boolean).join(", called by ");
  return html`<tr><td class="quiet">${counted(event.place)}</td>
    <th scope="row">${event.name || event.action}<p class="quiet small">${new Date(event.at_ms).toLocaleString()}${by && ` · ${by}`}</p></th>
    <td class="text">${line.length > LINE_CHARS ? html`<details><summary>${line.slice(0, LINE_CHARS)}…</summary><${Value} value=${payload(event.value)} /></details>` : line}</td></tr>`;
}

/** Shows nothing for an entry that has no history. */
export function Events({ entry, node }) {
  const [after, go] = useState(null); // null follows the newest events
  const { name, parent } = splitKey(entry.key);
  const query = new URLSearchParams({ key: name, parent, node, limit: PAGE, ...(after !== null && { after }) });
  const load = () => ask(`history/${enc(entry.system)}?${query}`).catch((error) => ({ error }));
  const page = useAnswer(load, `${entry.name}\n${query}`, [entry.value]);
  if (page?.error && page.error.code !== "invalid_request") return html`<h3>Event history</h3><p class="bad small">${page.error.message}</p>`;
  if (!page?.last) return after === null ? null : html`<h3>Event history</h3><p class="quiet small">Loading…</p>`;
  const { events, last, truncated } = page;
  const [first, end] = [events[0]?.place ?? last + 1, events.at(-1)?.place ?? last];
  return html`<section aria-label="Event history">
    <h3>Event history <span class="quiet small">${events.length ? `${counted(first)} to ${counted(end)} of ${counted(last)}` : "no events"}</span></h3>
    <table class="events"><tbody>${events.toReversed().map((event) => html`<${Event} key=${event.place} event=${event} />`)}</tbody></table>
    <div class="bulk">
      ${end < last && html`<button onClick=${() => go(end + PAGE >= last ? null : end)}>Newer</button>`}
      ${first > truncated + 1 && html`<button onClick=${() => go(Math.max(truncated, first - 1 - PAGE))}>Older</button>`}
      ${truncated > 0 && html`<span class="quiet small">Retention has deleted the events up to ${counted(truncated)}.</span>`}
    </div></section>`;
}

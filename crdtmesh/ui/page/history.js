// The last changes of an entry, with a slider through them: who made each, when, and what the entry read as.

import { html, useState } from "./vendor/preact.js";
import { useAnswer } from "./answer.js";
import { hueOf } from "./graph.js";
import { stringify } from "./json.js";
import { ask, pathOf, updateEntry } from "./store.js";
import { Box, readable, Value } from "./value.js";

// Types whose whole value one operation writes.
const SETTABLE = ["LWWRegister", "MVRegister", "Text"];

function Side({ type, title, change, field, other, mark }) {
  const is = !change.is_known ? "too large to record" : field in change ? null : "no entry";
  return html`<${Box}><h4>${title}</h4>${is ? html`<p class="quiet">${is}</p>` : html`<${Value} value=${readable(type, change[field])} other=${change[other] ?? []} mark=${mark} />`}</${Box}>`;
}

/** Who made a change, and how: the nodes, the action, and who called it. */
function Author({ change }) {
  const { nodes, action, caller } = change;
  const by = [action && `by ${action}`, caller && caller !== "local" && `for ${caller}`].filter(Boolean).join(" ");
  return html`<p class="author small">${nodes.map((node) => html`<span class=${`dot ${hueOf(node)}`}>${node}</span>`)}
    <span class="quiet">${new Date(change.at_ms).toLocaleTimeString()}${by && `, ${by}`}</span></p>`;
}

export function History({ entry, node, isOpaque }) {
  const [chosen, go] = useState(null);
  const look = () => ask(`changes/${pathOf(entry)}&node=${encodeURIComponent(node)}`).catch((error) => ({ changes: [], error: error.message }));
  const { changes, error } = useAnswer(look, `${node}/${entry.name}`, [entry.value]) ?? { changes: [], error: "Loading…" };
  if (!changes.length) return html`<h3>Last changes</h3><p class="quiet small">${error ?? `None since ${node} started.`}</p>`;
  const last = changes.length - 1;
  // What was chosen stays chosen while further changes come.
  const found = chosen === null ? last : changes.findIndex((change) => change.at_ms >= chosen);
  const at = found < 0 ? last : found;
  const change = changes[at];
  const again = () => updateEntry(entry, node, "set", [change.after]);
  const canSet = !isOpaque && SETTABLE.includes(entry.type) && at < last && "after" in change && !Array.isArray(change.after);
  return html`<h3>Last changes <span class="quiet small">${at + 1} of ${changes.length}</span></h3>
    ${last > 0 && html`<input type="range" min="0" max=${last} value=${at} aria-label="Change" aria-valuetext=${`${at + 1} of ${changes.length}`}
      onInput=${(event) => go(Number(event.target.value) === last ? null : changes[event.target.value].at_ms)} />`}
    <${Author} change=${change} />
    ${change.is_known && stringify(change.before) === stringify(change.after) && html`<p class="quiet small">Written again with the same value.</p>`}
    <div class="past"><${Side} type=${entry.type} title="Before" change=${change} field="before" other="after" mark="removed" /><${Side} type=${entry.type} title="After" change=${change} field="after" other="before" mark="added" /></div>
    ${canSet && html`<button onClick=${again}>Restore this value</button>`}`;
}

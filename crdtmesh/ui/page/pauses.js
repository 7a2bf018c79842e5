// The queues that are paused, and the requests that pause and resume them.

import { html, useState } from "./vendor/preact.js";
import { ask } from "./store.js";

const titleOf = ({ system, parent, actor, action }) => `${system}/${parent ? `${parent}/` : ""}${actor} ${action}`.trim();

export const isPaused = (pauses, row) => pauses.some((each) => !each.parent && each.system === row.system && each.actor === row.actor && ["", row.action].includes(each.action));

/** Returns a function that takes "pause" or "resume" and a row, and the problems of its last call as text. */
export function usePausing(node) {
  const [problems, report] = useState("");
  const change = async (verb, { system, actor, action, parent }) => {
    try {
      const { unreached, warnings } = await ask(`kept-calls/${verb}?node=${encodeURIComponent(node)}`, { system, actor, action, parent });
      const named = (title, nodes) => (nodes.length ? [`${title}: ${nodes.join(", ")}`] : []);
      report([...named("Not reached", unreached), ...warnings].join("; "));
    } catch (error) {
      report(error.message);
    }
  };
  return [change, problems];
}

/** Only operators have `change`. */
export function Pauses({ pauses, change }) {
  return pauses.length > 0 && html`<section class="card counts" aria-label="Paused work" tabindex="0"><table class="rates">
    <thead><tr><th>paused</th><th>since</th>${change && html`<th>queue</th>`}</tr></thead>
    <tbody>${pauses.map((pause) => html`<tr key=${titleOf(pause)}><th scope="row">${titleOf(pause)}</th>
      <td data-label="since">${new Date(pause.since_ms).toLocaleString()}</td>
      ${change && html`<td data-label="queue"><button class="main" aria-label=${`Resume ${titleOf(pause)}`} onClick=${() => change("resume", pause)}>Resume</button></td>`}</tr>`)}</tbody></table></section>`;
}

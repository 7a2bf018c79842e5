// The trial's job, as one node offers it. Every node accepts it, but it runs only with a majority.

import { html, useState } from "./vendor/preact.js";
import { faults, press, store } from "./store.js";
import { openJobs } from "./work.js";

export function Invoice({ node, isUp }) {
  const [problem, setProblem] = useState(null);
  const submit = () => press("job", { node }).then(() => setProblem(null), (error) => setProblem({ text: error.message, faults: faults() }));
  const issued = store.entries[node]?.get("trial/invoices\nLWWRegister")?.value?.value?.issued ?? 0;
  const open = openJobs(store.nodes[node]?.status);
  return html`<div class="seat" role="group" aria-label=${`The invoices, as ${node} has them`}>
    <button aria-disabled=${!isUp} aria-label=${`Queue an invoice at ${node}`} onClick=${() => isUp && submit()}>Queue an invoice</button>
    <b>${issued} issued</b>
    ${open > 0 && html`<a class="pill paused" href=${`#calls?node=${node}`}>${open} unfinished ${open === 1 ? "job" : "jobs"}</a>`}
    <span class="quiet small" role="status">${problem?.faults === faults() && problem.text}</span>
  </div>`;
}

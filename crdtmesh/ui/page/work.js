// Counts of durable work, from a node's status: totals, one row for each action, and the lag of consumer groups and projections.

import { html } from "./vendor/preact.js";
import { isPaused, Pauses, usePausing } from "./pauses.js";
import { counted } from "./value.js";

const SUMS = ["waiting", "delayed", "running", "dead"];
// The list has one phase for calls that are due and calls that are not.
const PHASES = { waiting: "waiting", delayed: "waiting", running: "running", dead: "given up" };
const TITLES = { waiting: "waiting", delayed: "delayed", running: "running", dead: "dead letters" };

export function age(seconds) {
  if (seconds < 90) return `${Math.round(seconds)}\u00a0s`;
  return seconds < 5400 ? `${Math.round(seconds / 60)}\u00a0min` : `${Math.round(seconds / 3600)}\u00a0h`;
}

/** The number of unfinished jobs in a node's status. */
export const openJobs = (status) =>
  (status?.work ?? []).filter((row) => row.kind === "job").reduce((sum, row) => sum + row.waiting + row.delayed + row.running, 0);

const nameOf = (row) => (row.actor ? `${row.system}/${row.actor}` : "all others");

function Totals({ work, filter }) {
  const oldest = Math.max(0, ...work.map((row) => row.oldest_s));
  return html`<div class="totals">
    ${SUMS.map((field) => {
      const total = work.reduce((sum, row) => sum + row[field], 0);
      return html`<button class=${`card ${field === "dead" && total ? "bad" : ""}`} onClick=${() => filter({ phase: PHASES[field] })}>
        <b>${counted(total)}</b> <span>${TITLES[field]}</span></button>`;
    })}
    <p class="card"><b>${oldest ? age(oldest) : "–"}</b> <span>longest wait</span></p></div>`;
}

function Actions({ work, pauses, change, filter }) {
  const cell = (row, field) => {
    if (!row[field]) return "–";
    const choose = () => filter({ phase: PHASES[field], kind: row.kind, actor: row.actor && nameOf(row), action: row.action });
    const label = `${counted(row[field])} ${TITLES[field]} of ${nameOf(row)} ${row.action}`;
    return html`<button class=${field === "dead" ? "link bad" : "link"} aria-label=${label} onClick=${choose}>${counted(row[field])}</button>`;
  };
  const control = (row) => {
    if (isPaused(pauses, row)) return "paused";
    return row.actor && html`<button aria-label=${`Pause ${nameOf(row)} ${row.action}`} onClick=${() => change("pause", row)}>Pause</button>`;
  };
  return html`<section class="card counts" aria-label="Work by action" tabindex="0"><table class="rates">
    <thead><tr><th>action</th><th>kind</th>${SUMS.map((field) => html`<th>${TITLES[field]}</th>`)}<th>longest wait</th>${change && html`<th>queue</th>`}</tr></thead>
    <tbody>${work.map((row) => html`<tr key=${[row.kind, nameOf(row), row.action].join("\n")}><th scope="row">${nameOf(row)} ${row.action}</th><td data-label="kind">${row.kind}</td>
      ${SUMS.map((field) => html`<td data-label=${TITLES[field]} class=${row[field] ? "" : "blank"}>${cell(row, field)}</td>`)}
      <td data-label="longest wait" class=${row.waiting ? "" : "blank"}>${row.waiting ? age(row.oldest_s) : "–"}</td>
      ${change && html`<td data-label="queue">${control(row)}</td>`}</tr>`)}</tbody></table></section>`;
}

function Lags({ lags, heads }) {
  return lags.length > 0 && html`<section class="card counts" aria-label=${`Lag of each ${heads[0]}`} tabindex="0"><table class="rates">
    <thead><tr>${heads.map((head) => html`<th>${head}</th>`)}<th>oldest</th></tr></thead>
    <tbody>${lags.map((lag) => html`<tr key=${`${nameOf(lag)}\n${lag.source}`}>
      <th scope="row">${nameOf(lag)}${lag.problem && html`<p class="bad small">${lag.problem}</p>`}</th>
      <td data-label=${heads[1]}>${lag.source}</td><td data-label=${heads[2]}>${lag.is_lower_bound ? "at least " : ""}${counted(lag.pending)}</td>
      <td data-label="oldest">${lag.oldest_s ? age(lag.oldest_s) : "–"}</td></tr>`)}</tbody></table></section>`;
}

/** `filter` takes the filters of the list that show what was clicked. */
export function Counts({ status, node, mayChange, filter }) {
  const [setPaused, problems] = usePausing(node);
  const change = mayChange && setPaused;
  const { work = [], pauses = [], consumer_lags: consumers = [], projection_lags: projections = [] } = status ?? {};
  return html`<${Totals} work=${work} filter=${filter} />
    ${problems && html`<p class="bad small" role="alert">${problems}</p>`}
    <${Pauses} pauses=${pauses} change=${change} />
    ${work.length > 0 && html`<${Actions} work=${work} pauses=${pauses} change=${change} filter=${filter} />`}
    <${Lags} lags=${consumers} heads=${["consumer group", "topic", "unacknowledged"]} />
    <${Lags} lags=${projections} heads=${["projection", "source", "events behind"]} />`;
}

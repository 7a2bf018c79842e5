// The trial cluster: a card for each node with its text box, its seat and its buttons, and the load with its counter.

import { html } from "./vendor/preact.js";
import { conditionOf, Graph, hueOf, unseenLag } from "./graph.js";
import { Invoice } from "./invoice.js";
import { Note } from "./note.js";
import { Seat } from "./seat.js";
import { press, store } from "./store.js";

const WORDS = {
  ready: "up", running: "up", starting: "starting", slow: "slow", paused: "paused", down: "killed", silent: "no answer",
};

const isUpAt = (condition) => !["down", "starting"].includes(condition);

const isAlone = (name) => {
  const others = Object.keys(store.trial.nodes).length - 1;
  return store.trial.cuts.filter((cable) => cable.includes(name)).length === others;
};

/** A node with its buttons, and between them what people write at it: `children`. */
export function Card({ name, children }) {
  const condition = conditionOf(name);
  const isUp = isUpAt(condition);
  const isCut = isAlone(name);
  const lag = unseenLag(name);
  const standing = condition === "ready" && store.nodes[name]?.status?.standing?.name;
  const isStale = standing && standing !== "current";
  // A button that is off keeps the focus: who uses the keyboard stays at this node.
  const act = (what, label, title, isOff = false) => html`<button onClick=${() => isOff || press(what, { node: name })} aria-disabled=${isOff}
    title=${title} aria-label=${`${label} ${name}`}>${label}</button>`;
  return html`<section class=${`card node-card ${hueOf(name)} ${condition}`} aria-label=${name}>
    <header><h2>${name} <code class="endpoint" title="Its endpoint, for --endpoint and the SDKs">${store.trial.endpoints[name]}</code></h2>${lag > 0 && html`<span class="quiet small">${lag.toLocaleString("en")} changes to catch up</span>`}${isStale
      ? html`<span class="pill paused" title=${`Its standing is ${standing}`}>not current</span>`
      : html`<span class=${`pill ${condition === "down" ? "made" : condition}`}>${WORDS[condition] ?? condition}</span>`}
      ${isCut && html`<span class="pill made">partitioned</span>`}</header>
    ${children}
    <footer>
      ${isCut ? act("plug", "Reconnect", "Restores all its links") : act("cut", "Disconnect", "Partitions it from all other nodes")}
      ${isUp ? act("kill", "Kill", "Sends SIGKILL, like a power failure") : act("start", "Start", "Starts it with its data", condition === "starting")}
      ${condition === "paused" ? act("start", "Resume", "Resumes its process") : act("pause", "Pause", "Suspends its process", !isUp)}
      ${condition === "slow" ? act("start", "Full speed", "Ends the slowdown") : act("slow", "Slow", "Gives it a tenth of the processor time", !isUp)}
    </footer>
  </section>`;
}

export const Heal = () => html`<button class="heal" onClick=${() => press("heal")}>Heal everything</button>`;

function NoteOf({ name }) {
  const condition = conditionOf(name);
  const isUp = isUpAt(condition);
  return html`<${Note} node=${name} text=${store.entries[name]?.get("trial/note\nText")?.value} isUp=${isUp} isRunning=${isUp && condition !== "paused"} />`;
}

function SeatOf({ name }) {
  const holder = store.entries[name]?.get("trial/seat\nLWWRegister")?.value?.value?.holder;
  return html`<${Seat} node=${name} holder=${holder} isUp=${isUpAt(conditionOf(name))} />`;
}

function Load() {
  const { load } = store.trial;
  const number = (value) => value.toLocaleString("en");
  return html`<section class="card load" aria-label="Load">
    <dl>
      <div><dt>acknowledged</dt><dd data-testid="acknowledged">${number(load.acknowledged)}</dd></div>
      <div class=${load.lost ? "bad" : "good"}><dt>lost</dt><dd data-testid="lost">${number(load.lost)}</dd></div>
      <div><dt>unknown</dt><dd>${number(load.unknown)}</dd></div>
    </dl>
    <button class="main" aria-pressed=${load.is_on} onClick=${() => press("load", { is_on: !load.is_on })}>
      ${load.is_on ? "Stop the load" : "Start a load"}</button>
    <${Heal} />
  </section>`;
}

export function Trial() {
  if (!store.trial) return html`<p class="wait">Loading…</p>`;
  const names = Object.keys(store.trial.nodes);
  return html`<section class="card about" aria-label="What to do"><p><b>${names.length} nodes, one note, one seat.</b> Disconnect a node. Both sides can type, but only a majority can book the seat. A queued invoice waits for one.</p></section><div class="trial">
    <div class="stage"><section class="card" aria-label="The mesh"><${Graph} /></section><${Load} /></div>
    <div class=${names.length > 4 ? "cards many" : "cards"}>${names.map((name) => html`<${Card} key=${name} name=${name}><${NoteOf} name=${name} /><${SeatOf} name=${name} />
      <${Invoice} node=${name} isUp=${isUpAt(conditionOf(name))} /></${Card}>`)}</div>
  </div>`;
}

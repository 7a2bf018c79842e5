// The page: one view for each thing that people look for, drawn again when the stream of events brings something.

import { html, render, useEffect, useLayoutEffect, useState } from "./vendor/preact.js";
import { areMade, Home, Warnings, warnings } from "./home.js";
import { route } from "./route.js";
import { ask, changed, follow, onChange, rest, store } from "./store.js";

const VIEWS = { mesh: "Mesh", editor: "Editor", state: "State", actors: "Actors", calls: "Work", warnings: "Warnings" };
const ONLY_IN_TRIALS = ["editor"];

/** What draws each view. Those that are functions yet come when they are first opened: the first picture needs few files. */
const parts = { mesh: Home, warnings: Warnings };
const LATER = {
  trial: async () => (await import("./trial.js")).Trial,
  editor: async () => (await import("./editor.js")).Editor,
  state: async () => (await import("./state.js")).State,
  actors: async () => (await import("./actors.js")).Actors,
  calls: async () => (await import("./calls.js")).Calls,
};

const here = () => (Object.hasOwn(VIEWS, route().view) ? route().view : "mesh");

const RETRY_MS = 1000;

/** Has the file of a view come, and the page drawn with it. */
async function bring(name) {
  if (name in parts || !(name in LATER)) return;
  parts[name] = null;
  try {
    parts[name] = await LATER[name]();
    changed();
  } catch (error) {
    console.error(error); // mostly, the node is away
    delete parts[name];
    setTimeout(changed, RETRY_MS);
  }
}

/** Finds out what is served here, and follows it. */
async function begin() {
  try {
    const { trial } = await ask("");
    store.isTrial = trial.length > 0;
    follow(store.isTrial ? ["trial"] : []);
  } catch (error) {
    store.problem = error.message;
    setTimeout(begin, RETRY_MS);
  }
  changed();
}

function App() {
  const [, draw] = useState(0);
  const view = here();
  // Subscribes before the first paint, so that no early response or click is missed.
  useLayoutEffect(() => onChange(() => draw((count) => count + 1)), []);
  useLayoutEffect(() => addEventListener("hashchange", () => draw((count) => count + 1)), []);
  const count = warnings().length;
  const name = { mesh: store.isTrial ? "trial" : "mesh", editor: store.isTrial ? "editor" : "mesh" }[view] ?? view;
  const Part = store.isTrial === null ? null : parts[name];
  useEffect(() => void bring(name));
  return html`<header class="top">
      <h1 class="brand"><img src="icon.svg" alt="" width="28" height="28" />crdtmesh</h1>
      <nav aria-label="Views">${Object.entries(VIEWS).filter(([name]) => store.isTrial || !ONLY_IN_TRIALS.includes(name)).map(([name, title]) => html`<a href=${`#${name}`} aria-current=${name === view ? "page" : null}>
        ${title}${name === "warnings" && count > 0 && html` <span class=${areMade() ? "count made" : "count"}>${count}</span>`}</a>`)}</nav>
      ${store.isConnected === false && html`<span class="pill down" role="alert">no connection; reconnecting</span>`}
    </header>
    <main>${Part ? html`<${Part} />` : html`<p class="wait">${store.problem ?? "Loading…"}</p>`}</main>`;
}

begin();
render(html`<${App} />`, document.body);
// A hidden page costs its node nothing.
document.addEventListener("visibilitychange", () => (document.hidden ? rest() : store.isTrial !== null && follow(store.systems)));

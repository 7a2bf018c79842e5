// Actors: what can be called, where, and a form to call it.

import { html, useEffect, useState } from "./vendor/preact.js";
import { argumentOf, Fields } from "./form.js";
import { hueOf, nodeNames, NoSpeaker, speaker } from "./graph.js";
import { route, select, useDefault } from "./route.js";
import { Rows } from "./rows.js";
import { ask } from "./store.js";
import { payload, Value } from "./value.js";

const enc = encodeURIComponent;

function Call({ actor }) {
  const [picked, pick] = useState();
  const [told, tell] = useState(null);
  const action = actor.actions.includes(picked) ? picked : actor.actions[0];
  const known = actor.schemas?.[action];
  const schema = known && known.argument;
  const call = async (event) => {
    event.preventDefault();
    const argument = argumentOf(schema, event.target) ?? null;
    const instance = new FormData(event.target).get("instance");
    tell({ isAwaited: true }); // what an earlier call gave is no answer to this one
    try {
      const path = [actor.system, instance ?? actor.name, action].map(enc).join("/");
      const parent = actor.is_template ? `&parent=${enc(actor.name)}` : "";
      tell(await ask(`actors/${path}?node=${enc(speaker() ?? nodeNames()[0])}${parent}`, argument));
    } catch (error) {
      tell({ error: error.message });
    }
  };
  return html`<h3>Call it</h3>
    <form class="operation" onSubmit=${call}>
      ${actor.is_template && html`<label>Instance<input name="instance" required autocomplete="off" /></label>`}
      ${actor.actions.length > 1 && html`<label>Action<select value=${action} onChange=${(event) => (pick(event.target.value), tell(null))}>${actor.actions.map((each) => html`<option value=${each}>${each}</option>`)}</select></label>`}
      <${Fields} key=${action} schema=${schema} />
      <button class="main">Call ${action}</button>
    </form>
    ${known?.summary && html`<p class="quiet small">${known.summary}</p>`}
    ${told && html`<div role="status" class=${told.error ? "answer bad" : "answer"}>${told.error ?? (told.isAwaited ? html`<span class="quiet">calling…</span>` : told.answer === null ? "Done. The action has no result." : html`<${Value} value=${payload(told.answer)} />`)}</div>`}`;
}

const LOOK_MS = 2000;

const idOf = (actor) => `${actor.system}/${actor.name}`;
const nameOf = (actor, action) => `${idOf(actor)}/${action}`;

/**
 * What one node tells of its actors: `ran` is what each action did since the look before, {calls, failed, seconds, perSecond}.
 * A node that has started anew counts from nothing; what it did before is not known then.
 */
async function lookAt(node, before) {
  const [{ actors }, { under_way: open }] = await Promise.all([ask(`actors?node=${enc(node)}`), ask(`calls?seconds=0&node=${enc(node)}`)]);
  const at = performance.now();
  const times = new Map(actors.flatMap((actor) => actor.times.map((time) => [nameOf(actor, time.action), time])));
  const ran = new Map();
  for (const [name, now] of before ? times : []) {
    const { calls, failed, seconds } = before.times.get(name) ?? { calls: 0, failed: 0, seconds: 0 };
    if (now.calls <= calls) continue;
    ran.set(name, { calls: now.calls - calls, failed: now.failed - failed, seconds: now.seconds - seconds, perSecond: ((now.calls - calls) * 1000) / (at - before.at) });
  }
  return { actors, open, at, times, ran, isSecond: Boolean(before) };
}

/** The last look at each node that answers, by name. Each is asked by itself, so that none waits for one that is slow. */
function useLooks() {
  const [looks, show] = useState({});
  const names = nodeNames();
  useEffect(() => {
    let isOver = false;
    const follow = async (node) => {
      let last = null;
      while (!isOver) {
        if (!document.hidden) {
          last = await lookAt(node, last).catch(() => null);
          show((before) => ({ ...before, [node]: last }));
        }
        await new Promise((resolve) => setTimeout(resolve, LOOK_MS));
      }
    };
    names.forEach(follow);
    return () => (isOver = true);
  }, [names.join()]);
  return names.map((name) => looks[name]).filter(Boolean);
}

const short = (number) => (number < 10 ? number.toFixed(1) : Math.round(number).toLocaleString("en"));

/** An action on all nodes that answer: {perSecond, failed, each, underWay}; `each` in milliseconds. */
function rateOf(looks, actor, action) {
  const found = looks.flatMap(({ ran }) => ran.get(nameOf(actor, action)) ?? []);
  const sum = (field) => found.reduce((total, each) => total + each[field], 0);
  // A call that was passed on is told by both nodes.
  const isMeant = (call) => call.phase !== "passed on" && call.system === actor.system && call.actor === actor.name && call.action === action;
  const underWay = looks.reduce((total, { open }) => total + open.filter(isMeant).length, 0);
  return { perSecond: sum("perSecond"), failed: sum("failed"), each: (sum("seconds") * 1000) / sum("calls"), underWay };
}

function Actor({ actor, rates }) {
  return html`<section class="card entry" aria-label=${actor.name}>
    <header><h2>${actor.name}</h2><span class="pill">${actor.state_type.split(".").pop() || "no state"}</span></header>
    <p class="author small">${actor.nodes.map((node) => html`<span class=${`dot ${hueOf(node)}`}>${node}</span>`)}</p>
    <table class="rates"><thead><tr><th>action</th><th>calls per second</th><th>ms per call</th><th>in flight</th></tr></thead>
      <tbody>${actor.actions.map((action) => html`<tr key=${action}><th scope="row">${action}</th>
        <td>${rates[action].perSecond ? short(rates[action].perSecond) : "–"}${rates[action].failed > 0 && html` <b class="bad">${rates[action].failed} failed</b>`}</td>
        <td>${rates[action].perSecond ? short(rates[action].each) : "–"}</td><td>${rates[action].underWay || "–"}</td></tr>`)}</tbody></table>
    <${Call} key=${idOf(actor)} actor=${actor} /></section>`;
}

/** All actors in order, each as the node tells it that knows most of the nodes that run it: one that has just started knows few. */
function actorsOf(looks) {
  const found = new Map();
  for (const actor of looks.flatMap((look) => look.actors)) {
    if (!(found.get(idOf(actor))?.nodes.length >= actor.nodes.length)) found.set(idOf(actor), actor);
  }
  return [...found.keys()].sort().map((id) => found.get(id));
}

export function Actors() {
  const looks = useLooks();
  const name = route().parameters.actor;
  const [wanted, search] = useState("");
  const actors = actorsOf(looks);
  useDefault("actors", !name && actors[0] && { actor: idOf(actors[0]) });
  if (!speaker()) return html`<${NoSpeaker} />`;
  if (!looks.length) return html`<p class="wait">Loading…</p>`;
  if (!actors.length) return html`<p class="wait">No node offers an actor. <code>crdtmesh up --actors MODULE:SYSTEM</code> starts a host.</p>`;
  const ratesOf = (actor) => Object.fromEntries(actor.actions.map((action) => [action, rateOf(looks, actor, action)]));
  const busy = (actor) => Object.values(ratesOf(actor)).reduce((sum, { perSecond }) => sum + perSecond, 0);
  const isKnown = looks.some((look) => look.isSecond);
  const found = actors.filter((actor) => idOf(actor).toLowerCase().includes(wanted.toLowerCase()));
  const chosen = name ? actors.find((actor) => idOf(actor) === name) : actors[0];
  const rows = found.map((actor) => ({
    key: idOf(actor), name: idOf(actor), isChosen: actor === chosen, choose: () => select("actors", { actor: idOf(actor) }),
    value: () => (busy(actor) ? `${short(busy(actor))} per second` : isKnown ? "idle" : "…"),
  }));
  return html`<div class="state actors">
    <section class="card keys" aria-label="Actors">
      <input type="search" placeholder="Find an actor" aria-label="Find an actor" value=${wanted} onInput=${(event) => search(event.target.value)} />
      <${Rows} rows=${rows} label=${`${found.length} actors`} empty="No actor matches." />
    </section>
    ${chosen ? html`<${Actor} actor=${chosen} rates=${ratesOf(chosen)} />`
      : html`<section class="card entry" aria-label=${name}><h2>${name}</h2><p class="quiet">No node offers this actor.</p></section>`}</div>`;
}

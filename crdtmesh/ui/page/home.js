// The mesh as one node sees it, and the warnings of all nodes that can be asked.

import { html, useEffect, useState } from "./vendor/preact.js";
import { conditionOf, Graph, hueOf, nodeNames } from "./graph.js";
import { store } from "./store.js";

const ago = (ms) => (ms < 90_000 ? `${Math.round(ms / 1000)}\u00a0s` : `${Math.round(ms / 60_000)}\u00a0min`);

/** A time of the last hours by the clock, an earlier one with its date. */
const clock = (ms) => new Date(ms)[Date.now() - ms < 43_200_000 ? "toLocaleTimeString" : "toLocaleString"]();

/** What stands in the way, each with the command that helps as code. */
export function warnings() {
  return nodeNames().filter((node) => node in store.nodes).map((node) => [node, store.nodes[node]]).flatMap(([node, { status, is_reached, heard }]) => [
    ...(status?.warnings ?? []).map((text) => ({ node, text })),
    ...(is_reached ? [] : [{ node, text: `does not answer${heard ? `; it was last heard ${ago(Date.now() - heard)} ago` : ""}` }]),
  ]);
}

let isOfTheirMaking = false;

/** Whether warnings follow from what the visitor of a trial has cut, killed or paused: from then on until all are gone. */
export function areMade() {
  const { cuts, nodes } = store.trial ?? { cuts: [], nodes: {} };
  const isFaulty = cuts.length > 0 || Object.values(nodes).some((condition) => condition !== "running");
  isOfTheirMaking = isFaulty || (isOfTheirMaking && warnings().length > 0);
  return isOfTheirMaking;
}

/** A command in a warning, with what follows it as long as that is no prose. */
const COMMAND = /(crdtmesh (?:(?:members|certs|keys|tokens) |calls (?=retry|drop))?[a-z]+(?: NAME| ID|(?: [^\s-]\S*)? --[a-z-]+)*)/;

export function Warnings() {
  const found = warnings();
  if (!found.length) return html`<p class="wait well"><b>All is well</b>No reachable node has a warning.</p>`;
  return html`${areMade() && html`<p class="about">These warnings come from the partitions and stops that you made here, and end when you undo them.</p>`}
    <ul class="warnings">${found.map(({ node, text }) => html`<li class=${`card ${hueOf(node)}`}>
    <h2>${node}</h2><p>${text.split(COMMAND).map((part, at) => (at % 2 ? html`<code>${part}</code>` : part))}</p>
    ${text.includes("crdtmesh calls") && html`<p class="small"><a href="#calls">Show the work</a></p>`}</li>`)}</ul>`;
}

export function Home() {
  const [node] = Object.values(store.nodes);
  if (!node?.status) return html`<p class="wait">Loading…</p>`;
  const { status, members } = node;
  const facts = [
    ["calls", status.calls.toLocaleString("en")], ["failed", status.calls_failed.toLocaleString("en")],
    ["entries", status.systems.reduce((sum, system) => sum + system.entries, 0).toLocaleString("en")],
    ["hosts", status.hosts], ["up for", ago(status.uptime_s * 1000)],
  ];
  return html`<div class="trial"><div class="stage"><section class="card" aria-label="The mesh"><${Graph} /></section></div>
    <div class="cards">
      <section class=${`card node-card ${hueOf(status.name)}`} aria-label=${status.name}>
        <header><h2>${status.name}</h2><span class=${`pill ${conditionOf(status.name)}`}>${status.state}</span></header>
        <dl class="facts">${facts.map(([name, value]) => html`<div><dt>${name}</dt><dd>${value}</dd></div>`)}</dl>
        <p class="quiet small">cluster ${status.cluster}, crdtmesh ${status.version}</p>
      </section>
      <${Members} status=${status} members=${members} />
    </div></div>`;
}

// What one sees without scrolling; the others are drawn when the browser has nothing else to do.
const FIRST_ROWS = 16;

function Members({ status, members }) {
  const [count, draw] = useState(FIRST_ROWS);
  useEffect(() => void (count < members.length && (globalThis.requestIdleCallback ?? setTimeout)(() => draw(Infinity))), [count < members.length]);
  const peers = Object.fromEntries(status.peers.map((peer) => [peer.name, peer]));
  return html`<section class="card members" aria-label="Members" tabindex="0"><table><thead><tr><th>member</th><th>state</th><th>replication lag</th><th>send queue</th></tr></thead>
        <tbody>${members.slice(0, count).map((member) => html`<tr key=${member.name}><th scope="row">${member.name}</th><td><span class=${`pill ${member.state === "alive" ? "" : "cut"}`}>${member.state}</span>
            ${member.state !== "alive" && member.state_ms > 0 && html` <span class="quiet small">for ${ago(member.state_ms)}${member.heard_at_ms > 0 && `, last heard ${clock(member.heard_at_ms)}`}</span>`}</td>
          <td>${lag(status, member.name)}</td><td>${peers[member.name] ? `${peers[member.name].queued_bytes.toLocaleString("en")} B` : "–"}</td></tr>`)}</tbody></table></section>`;
}

/** How far a node is behind the one that was asked; "at least" when it can't be asked itself. */
function lag(status, name) {
  const found = status.lags.find((each) => each.name === name);
  if (!found) return "–";
  if (!found.events) return "none";
  const isLinked = status.peers.some((peer) => peer.name === name && peer.is_linked);
  const time = found.ms < 1000 ? `${found.ms} ms` : ago(found.ms);
  return `${isLinked ? "" : "at least "}${found.events.toLocaleString("en")} events, ${time}`;
}

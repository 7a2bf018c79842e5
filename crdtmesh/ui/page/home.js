// The mesh as one node sees it, and the warnings of all nodes that can be asked.

import { html } from "./vendor/preact.js";
import { conditionOf, Graph, hueOf, nodeNames } from "./graph.js";
import { ago, Members, Tolerance } from "./members.js";
import { commandAt, store } from "./store.js";

/** What stands in the way, each with the command that helps as code. */
export function warnings() {
  return nodeNames().filter((node) => node in store.nodes).flatMap((node) => {
    const { status, is_reached: isReached, heard } = store.nodes[node];
    const silence = `does not answer${heard ? `; it was last heard ${ago(Date.now() - heard)} ago` : ""}`;
    return (isReached ? status?.warnings ?? [] : [silence]).map((text) => ({ node, text }));
  });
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
const COMMAND = /(crdtmesh (?:(?:members|certs|keys|tokens) |calls (?=retry|drop))?[a-z]+(?: NAME| ID|(?<=members remove) [^\s,;]+|(?: [^\s-]\S*)? --[a-z-]+)*)/;

const CALLS_NODE = /^crdtmesh (members|status|calls|leave|reclaim|sync|state|stream|table|actors|job)\b/;

export function Warnings() {
  const found = warnings();
  if (!found.length) return html`<p class="wait well"><b>All is well</b>No reachable node has a warning.</p>`;
  return html`${areMade() && html`<p class="about">These warnings come from the partitions and stops that you made here, and end when you undo them.</p>`}
    <ul class="warnings">${found.map(({ node, text }) => html`<li class=${`card ${hueOf(node)}`}>
    <h2>${node}</h2><p>${text.split(COMMAND).map((part, at) => (at % 2 ? html`<code>${CALLS_NODE.test(part) ? commandAt(node, part) : part}</code>` : part))}</p>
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
  return html`<div class="mesh">
    <${Tolerance} status=${status} members=${members} isStale=${!node.is_reached || store.isConnected === false} />
    <section class="card picture" aria-label="The mesh"><${Graph} /></section>
    <section class="card node-card" aria-label=${status.name}>
      <header><h2>${status.name}</h2><span class=${`pill ${conditionOf(status.name)}`}>${status.state}</span></header>
      <dl class="facts">${facts.map(([name, value]) => html`<div><dt>${name}</dt><dd>${value}</dd></div>`)}</dl>
      <p class="quiet small">cluster ${status.cluster}, crdtmesh ${status.version}</p>
    </section>
    <${Members} status=${status} members=${members} />
  </div>`;
}

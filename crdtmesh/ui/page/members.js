// The Mesh view's summary of fault tolerance, and its table of members.

import { html, useEffect, useState } from "./vendor/preact.js";
import { byName, colourOf, labelOf } from "./graph.js";

const DAY_MS = 86_400_000;
const CERTIFICATE_WARNING_DAYS = 90; // as in the node's own warning
// The rows that fit on a screen. The others are drawn when the browser is idle.
const FIRST_ROWS = 16;
const NAMED_MAX = 3;

export function ago(ms) {
  const [size, unit] = [[DAY_MS, "days"], [3_600_000, "h"], [60_000, "min"]].find(([each]) => ms >= 1.5 * each) ?? [1000, "s"];
  return `${Math.round(ms / size)}\u00a0${unit}`;
}

/** A time of the last hours by the clock, an earlier one with its date. */
const clock = (ms) => new Date(ms)[Date.now() - ms < DAY_MS / 2 ? "toLocaleTimeString" : "toLocaleString"]();
const plural = (count, noun) => `${count.toLocaleString("en")} ${noun}${count === 1 ? "" : "s"}`;
const listed = (names) => names.slice(0, NAMED_MAX).join(", ") + (names.length > NAMED_MAX ? ` and ${names.length - NAMED_MAX} more` : "");

/** Returns the {tone, title, text} that describe how many of the voters may still fail. */
function verdictOf({ voters, missing, may_be_away: mayFail, expected_nodes: expected = 0, is_lost: isLost }, unavailable, lacksLinks) {
  const available = voters.length - unavailable.length;
  const majority = Math.floor(Math.max(voters.length, expected) / 2) + 1;
  // `mayFail` leaves out the voters with new disks, of which gossip may not know yet.
  const spare = Math.min(available - majority, mayFail - missing.length);
  const counts = `${available} of ${plural(voters.length, "voter")} ${available === 1 ? "is" : "are"} available`;
  const needed = `${counts}, and a majority needs ${isLost && spare >= 0 ? "more" : majority}.`;
  if (!voters.length) return { tone: "warn", title: "No voters yet", text: "This node has not formed or joined a mesh." };
  if (isLost || spare < 0) return { tone: "bad", title: "No majority", text: `${needed} Single-writer actors, locks and majority writes are unavailable here.` };
  if (spare && lacksLinks) return { tone: "warn", title: "Links between voters are down", text: `${needed} The mesh may tolerate fewer failures than usual.` };
  if (unavailable.length) return { tone: "warn", title: `Tolerates ${spare ? plural(spare, "more failure") : "no further failure"}`, text: needed };
  if (!spare) return { tone: "warn", title: "Tolerates no failure", text: `${needed} Three voters would tolerate one failure.` };
  return { tone: "good", title: `Tolerates ${plural(spare, "failure")}`, text: needed };
}

/** `isStale` means that the node does not respond, so its last status must not be shown as good news. */
export function Tolerance({ status, members, isStale }) {
  const { voters, missing } = status.majority;
  const unable = members.filter((member) => member.is_read_only || member.is_catching_up).map((member) => member.name);
  const unavailable = voters.filter((name) => missing.includes(name) || unable.includes(name)).sort(byName);
  const isAvailable = (name) => voters.includes(name) && !unavailable.includes(name);
  const lacksLinks = members.some((member) => isAvailable(member.name) && member.unlinked.some(isAvailable));
  const { tone, title, text } = isStale
    ? { tone: "bad", title: `${status.name} does not respond`, text: "This view shows what it last reported." }
    : verdictOf(status.majority, unavailable, lacksLinks);
  return html`<section class=${`card tolerance is-${tone}`} aria-label="Fault tolerance">
    <h2>${title}</h2><p>${text}</p>
    ${!isStale && html`<div class="votes" aria-hidden="true">${voters.map((_, index) => html`<i class=${index < voters.length - unavailable.length ? "" : "missing"}></i>`)}</div>`}
    ${!isStale && unavailable.length > 0 && html`<p class="quiet small">Unavailable: ${listed(unavailable)}</p>`}
  </section>`;
}

/** Returns a member's state as {text, tone, note}. The tone is empty for a healthy member. */
function stateOf(member) {
  if (member.state !== "alive") {
    const heard = member.heard_at_ms > 0 ? `, last heard ${clock(member.heard_at_ms)}` : "";
    return { text: member.state, tone: { left: "made", suspect: "slow" }[member.state] ?? "cut", note: member.state_ms > 0 && `for ${ago(member.state_ms)}${heard}` };
  }
  if (!member.start_id) return { text: "alive", tone: "made", note: "not a crdtmesh node" };
  if (!member.is_linked) return { text: "no link", tone: "cut" };
  if (member.is_read_only) return { text: "read-only", tone: "cut" };
  if (member.is_catching_up) return { text: "catching up", tone: "slow" };
  if (member.unlinked.length) return { text: "alive", tone: "slow", note: `no link to ${listed(member.unlinked)}` };
  return { text: "alive", tone: "" };
}

/** Adds the standing of the queried node's copy to its state, unless the copy is current. */
function withStanding(state, standing) {
  if (!standing?.name || standing.name === "current") return state;
  const missing = standing.missing_events > 0 ? `${standing.missing_events.toLocaleString("en")} events ` : "";
  const fetching = standing.sources.length ? `, fetching ${missing}from ${listed(standing.sources)}` : "";
  return { ...state, note: [state.note, `standing: ${standing.name}${fetching}`].filter(Boolean).join("; ") };
}

function certificateOf(endsS, status) {
  if (!endsS) return status.security.are_links_encrypted ? "unknown" : "no certificate";
  const leftMs = endsS * 1000 - Date.now();
  const date = new Date(endsS * 1000).toISOString().slice(0, 10);
  if (leftMs >= CERTIFICATE_WARNING_DAYS * DAY_MS) return date;
  return html`${date} <span class=${leftMs > 0 ? "pill slow" : "pill cut"}>${leftMs > 0 ? `in ${ago(leftMs)}` : "expired"}</span>`;
}

/** How far a member is behind the queried node. Without a link, that is a lower bound. */
function lagOf(member, status) {
  const found = status.lags.find((each) => each.name === member.name);
  if (!found) return "–";
  if (!found.events) return member.is_linked ? "none" : "unknown";
  const time = found.ms < 1000 ? `${found.ms} ms` : ago(found.ms);
  return `${member.is_linked ? "" : "at least "}${found.events.toLocaleString("en")} events, ${time}`;
}

const COLUMNS = ["role", "gossip address", "version", "certificate expires", "replication lag", "send queue"];

function Row({ member, state, status }) {
  const isOwn = member.name === status.name;
  const peer = status.peers.find((each) => each.name === member.name);
  const version = isOwn ? status.version : member.version;
  const cells = [
    status.majority.voters.includes(member.name) ? "voter" : "non-voter",
    member.address ?? "–",
    version && version !== status.version ? html`<span class="pill slow" title="Differs from this node's version">${version}</span>` : version || "–",
    certificateOf(isOwn ? status.security.certificate_ends_s : member.certificate_ends_s, status),
    lagOf(member, status),
    peer?.is_linked ? `${peer.queued_bytes.toLocaleString("en")} B` : "–",
  ];
  return html`<tr>
    <th scope="row"><div><span class=${`badge ${state.tone === "made" ? "" : colourOf(member.name)}`} aria-hidden="true">${labelOf(member.name)}</span>
      <span>${member.name}${isOwn && html` <small class="quiet">this\u00a0node</small>`}</span></div></th>
    <td class="condition"><span class=${`pill ${state.tone}`}>${state.text}</span>${state.note && html` <small class="quiet">${state.note}</small>`}</td>
    ${cells.map((cell, index) => html`<td data-label=${COLUMNS[index]} class=${cell === "–" ? "blank" : ""}>${cell}</td>`)}</tr>`;
}

// Members that need attention come first, so that they are found in a large mesh.
const TONES = ["cut", "slow", "", "made"];

export function Members({ status, members }) {
  // Gossip forgets a dead member after a while, but it stays a voter.
  const forgotten = status.majority.voters.filter((name) => !members.some((member) => member.name === name));
  const rows = [...members, ...forgotten.map((name) => ({ name, state: "unreachable" }))].map((member) => ({ member, state: withStanding(stateOf(member), member.name === status.name && status.standing) }));
  rows.sort((one, other) => TONES.indexOf(one.state.tone) - TONES.indexOf(other.state.tone) || byName(one.member.name, other.member.name));
  const [count, draw] = useState(FIRST_ROWS);
  useEffect(() => void (count < rows.length && (globalThis.requestIdleCallback ?? setTimeout)(() => draw(Infinity))), [count < rows.length]);
  return html`<section class="card members" aria-label="Members" tabindex="0"><table>
    <thead><tr><th>member</th><th>state</th>${COLUMNS.map((title) => html`<th>${title}</th>`)}</tr></thead>
    <tbody>${rows.slice(0, count).map((row) => html`<${Row} key=${row.member.name} ...${row} status=${status} />`)}</tbody></table></section>`;
}

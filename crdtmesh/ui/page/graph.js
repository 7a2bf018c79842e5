// The mesh as a picture: nodes on a ring, cables between them, and islands drawn apart once nodes have noticed a cut.

import { html } from "./vendor/preact.js";
import { labelsOf, shortened } from "./labels.js";
import { press, store } from "./store.js";

const WIDTH = 480;
const HEIGHT = 430;
const RADIUS = 140;
const APART = 46;
const MARGIN = 66;
/** With more nodes there are too many cables for a button and a number on each. */
const FEW = 5;
/** More nodes are drawn as a grid, because their links would fill the ring. */
const RING_MAX = 12;
/** A node announces at most this many missing links. */
const UNLINKED_MAX = 6;

export const byName = new Intl.Collator("en", { numeric: true }).compare;

const nameOf = (one, other) => [one, other].sort().join("–");

/** The nodes that can be asked here, in the order of their colours. */
export const nodeNames = () => Object.keys(store.trial?.nodes ?? store.nodes);

const ASLEEP = ["starting", "paused", "down"];

/** The node that the page asks and changes: the first one that answers; undefined while none does. */
export const speaker = () => nodeNames().find((name) => isAsked(name) && !ASLEEP.includes(store.trial?.nodes[name]));

/** What a view shows while there is no `speaker`. */
export function NoSpeaker() {
  const isSilent = (name) => store.nodes[name]?.is_reached === false || ASLEEP.includes(store.trial?.nodes[name]);
  if (!nodeNames().length || !nodeNames().every(isSilent)) return html`<p class="wait">Loading…</p>`;
  return html`<p class="wait">No node answers.${store.trial && " Start one in the Mesh view."}</p>`;
}

/** A menu of the nodes that can be asked, for a view of one node's copy. */
export const NodeMenu = ({ title, node, choose }) => html`<label>${title}<select value=${node} onChange=${(event) => choose(event.target.value)}>
  ${nodeNames().map((name) => html`<option value=${name}>${name}</option>`)}</select></label>`;

let known = { version: -1, names: [], labels: new Map() };

/** All nodes that are known, also those that only others have heard of, and those that are out of reach. */
export function meshNames() {
  if (known.version !== store.version) {
    const asked = nodeNames();
    const heardOf = asked.flatMap((name) => {
      const { status, members } = store.nodes[name] ?? {};
      const nodes = [...(status?.peers ?? []), ...(members ?? []).filter((member) => member.state !== "left" && member.start_id)];
      return [...nodes.map((each) => each.name), ...(status?.majority.voters ?? [])];
    });
    const names = store.trial ? asked : [...new Set([...asked, ...heardOf])].sort(byName);
    known = { version: store.version, names, labels: names.join() === known.names.join() ? known.labels : labelsOf(names) };
  }
  return known.names;
}

export function labelOf(name) {
  meshNames();
  return known.labels.get(name);
}

const isAsked = (name) => Boolean(store.nodes[name]?.is_reached);

/** The peers of each node that can be asked, by name: {name: is_linked}. */
const views = () => new Map(nodeNames().filter(isAsked).map((name) => [name, new Map(store.nodes[name].status.peers.map((peer) => [peer.name, peer.is_linked]))]));

/** The members in the table of the node that serves the page. A trial needs none, because it asks every node. */
const gossiped = () => (store.trial || !speaker() ? [] : store.nodes[speaker()].members);

/** Whether a node that can't be asked is linked to one that can, or has announced that this link is missing. */
const isSeen = (name, seen) => [...seen.values()].some((peers) => peers.get(name))
  || gossiped().some((member) => member.name === name && member.state === "alive" && member.unlinked.includes(speaker()));

/** The links between running nodes that can't be asked, as they announce them. A link is "unknown" if neither end does. */
function announcedCables(seen) {
  const members = gossiped().filter(({ name }) => !seen.has(name) && isSeen(name, seen));
  const isComplete = (member) => member.version && member.unlinked.length < UNLINKED_MAX;
  return members.flatMap((one, index) => members.slice(index + 1).map((other) => {
    const isDown = one.unlinked.includes(other.name) || other.unlinked.includes(one.name);
    const state = isDown ? "down" : isComplete(one) || isComplete(other) ? "up" : "unknown";
    return { one: one.name, other: other.name, isUp: state === "up", state };
  }));
}

/** The link between each two nodes: "up", "cut" (by the visitor of a trial), or "down" (for any other reason). */
function cables(names, seen) {
  const cut = new Set((store.trial?.cuts ?? []).map(([one, other]) => nameOf(one, other)));
  const found = [];
  for (const [one, peers] of seen) {
    for (const other of names) {
      if (other === one || (seen.has(other) && other < one)) continue;
      const told = [peers.get(other), seen.get(other)?.get(one)].filter((each) => each !== undefined);
      const isUp = told.length > 0 && told.every(Boolean);
      found.push({ one, other, isUp, state: cut.has(nameOf(one, other)) ? "cut" : isUp ? "up" : "down" });
    }
  }
  return [...found, ...announcedCables(seen)];
}

/** The nodes that reach each other, as groups, by those cables for which `isUp` holds. */
function islands(names, links, isUp) {
  const group = new Map(names.map((name) => [name, name]));
  const find = (name) => (group.get(name) === name ? name : group.set(name, find(group.get(name))).get(name));
  for (const link of links) if (group.has(link.one) && group.has(link.other) && isUp(link)) group.set(find(link.one), find(link.other));
  return new Map(names.map((name) => [name, find(name)]));
}

const count = (group) => new Set(group.values()).size;

/** Conditions of nodes of which nobody knows more than that they are away: these are no islands. */
const AWAY = { down: "is down", paused: "is paused", starting: "is starting", silent: "is unreachable" };

/** The picture in words: what was cut, whether the nodes have noticed it, and who is away. */
function caption(group, links, away) {
  const parts = count(group);
  if (!parts) return "no node responds";
  const pulled = islands([...group.keys()], links, ({ state }) => state !== "cut");
  const alone = [...group.keys()].filter((name) => [...pulled.values()].filter((each) => each === pulled.get(name)).length === 1);
  const isNoticed = parts >= count(pulled);
  const said = !isNoticed ? `${alone.length === 1 ? `${alone[0]} is partitioned` : "a partition"}; the nodes notice in a few seconds`
    : parts === 1 ? "one mesh"
    : count(pulled) === 1 && store.trial ? "reconnected; the nodes find each other in a few seconds"
    : `${parts} partitions`;
  const gone = away.length > 2 ? [`${away.length} nodes are unreachable`] : away.map(([name, condition]) => `${name} ${AWAY[condition]}`);
  const broken = store.trial ? 0 : links.filter(({ one, other, state }) => state === "down" && group.has(one) && group.has(other)).length;
  if (broken) gone.push(broken === 1 ? "1 link is down" : `${broken} links are down`);
  if (store.trial || parts > 1) return [said, ...gone].join("; ");
  const total = group.size + away.length;
  if (total === 1) return "1 node";
  return [`${total} nodes${links.every(({ isUp }) => isUp) ? ", all linked" : ""}`, ...gone].join("; ");
}

/** The nodes in the order of the ring: the usual one, unless an island would be torn by it. */
function ringOf(names, group) {
  const parts = [...new Set(names.map((name) => group.get(name)))];
  const seams = names.filter((name, at) => group.get(name) !== group.get(names.at(at - 1))).length;
  return seams > parts.length ? parts.flatMap((part) => names.filter((name) => group.get(name) === part)) : names;
}

/** Where each node is drawn: on the ring, and away from the centre with its island if there are several. */
function places(names, group) {
  const ring = ringOf(names, new Map(names.map((name) => [name, group.get(name) ?? name]))).map((name, at) => {
    const angle = (2 * Math.PI * at) / names.length - Math.PI / 2;
    return { name, x: Math.cos(angle), y: Math.sin(angle) };
  });
  const parts = count(group);
  const heights = ring.map(({ y }) => y);
  const middle = (Math.min(...heights) + Math.max(...heights)) / 2;
  return new Map(
    ring.map(({ name, x, y }) => {
      const mates = ring.filter((each) => group.get(each.name) === group.get(name));
      const centre = ["x", "y"].map((axis) => mates.reduce((sum, each) => sum + each[axis], 0) / mates.length);
      const [dx, dy] = parts > 1 && group.has(name) ? centre.map((each) => each * APART) : [0, 0];
      return [name, { x: WIDTH / 2 + x * RADIUS + dx, y: HEIGHT / 2 + 12 + (y - middle) * RADIUS + dy }];
    }),
  );
}

export function conditionOf(name, seen = views()) {
  const condition = store.trial?.nodes[name];
  if (condition && condition !== "running") return condition;
  const node = store.nodes[name];
  if (!node) return isSeen(name, seen) ? "ready" : "silent";
  if (!node.status) return "starting";
  return node.is_reached ? node.status.state : "silent";
}

export function hueOf(name) {
  return `hue-${Math.max(0, meshNames().indexOf(name)) % 9}`;
}

/** A node's colour in the Mesh view. Outside a trial it shows health, so that a healthy node is never red. */
export function colourOf(name) {
  if (store.trial) return hueOf(name);
  const member = gossiped().find((each) => each.name === name);
  if (!member?.is_linked) return "is-bad";
  return member.is_read_only || member.is_catching_up || member.unlinked.length ? "is-warn" : "is-good";
}

/** How many events a node has that another one lacks, as it sees it. */
const lacks = (from, to) => (isAsked(from) ? store.nodes[from].status.lags.find((lag) => lag.name === to)?.events : 0) ?? 0;

/** How far a node is behind the one that is farthest ahead of it, where the picture has no room to say so; else 0. */
export const unseenLag = (name) => (meshNames().length > FEW ? Math.max(...nodeNames().map((other) => lacks(other, name))) : 0);

function Cable({ cable, place, isLively }) {
  const { one, other, state } = cable;
  const [from, to] = [place.get(one), place.get(other)];
  const path = `M${from.x} ${from.y}L${to.x} ${to.y}`;
  return html`<g class="cable ${state}"><path d=${path} />
    ${state === "up" && isLively && html`<path class="flow" d=${path} />`}
    <title>${one} – ${other}: ${state}</title></g>`;
}

function CableButton({ cable, place }) {
  const { one, other, state } = cable;
  const [from, to] = [place.get(one), place.get(other)];
  const isCut = state === "cut";
  // Diagonals cross near the centre, so their buttons move clockwise along them.
  const isDiagonal = place.size > 3 && Math.hypot(to.x - from.x, to.y - from.y) > 1.8 * RADIUS;
  const isClockwise = (from.x - WIDTH / 2) * (to.y - HEIGHT / 2) > (from.y - HEIGHT / 2) * (to.x - WIDTH / 2);
  const share = isDiagonal ? (isClockwise ? 0.7 : 0.3) : 0.5;
  const percent = (axis, size) => `${((from[axis] + (to[axis] - from[axis]) * share) / size) * 100}%`;
  const spot = { left: percent("x", WIDTH), top: percent("y", HEIGHT) };
  const verb = isCut ? "Reconnect" : "Disconnect";
  const what = `${verb} the link between ${one} and ${other}`;
  return html`<button class="cable-button ${state}" style=${spot} title=${what} aria-label=${what}
    onClick=${() => press(isCut ? "plug" : "cut", { node: one, peer: other })}>${verb}</button>`;
}

/** How far the ends of a cable are apart, beside its middle. */
function Behind({ cable, place }) {
  const events = Math.max(lacks(cable.one, cable.other), lacks(cable.other, cable.one));
  if (!events) return null;
  const [from, to] = [place.get(cable.one), place.get(cable.other)];
  const [x, y] = [(from.x + to.x) / 2, (from.y + to.y) / 2];
  const isLeast = !cable.isUp && ![cable.one, cable.other].every(isAsked); // nobody knows what the other one has got meanwhile
  const isLevel = Math.abs(from.y - to.y) < 60;
  const outwards = isLevel ? 0 : Math.sign(x - WIDTH / 2);
  return html`<text class="behind" x=${x + outwards * 12} y=${outwards ? y - 38 : y + 38} text-anchor=${["end", "middle", "start"][outwards + 1]}>
    ${isLeast ? "at least " : ""}${events.toLocaleString("en")} change${events === 1 ? " " : "s "}<tspan x=${x + outwards * 12} dy="1.2em">to catch up</tspan></text>`;
}

function Spot({ name, at, isNamed, condition }) {
  const entries = store.nodes[name]?.status?.systems.reduce((sum, system) => sum + system.entries, 0);
  const label = labelOf(name);
  return html`<g class="node ${condition} ${colourOf(name)}" style=${{ transform: `translate(${at.x}px, ${at.y}px)` }}>
    <circle class="halo" r="34" /><circle class="body" r="25" />
    <text class=${label.length > 2 ? "initial long" : "initial"} dy=".35em">${label}</text>
    ${isNamed && html`<text class="name" y=${at.y < HEIGHT / 2 - 40 ? -36 : 48}>${shortened(name)}</text>`}
    <title>${name}: ${condition}${entries !== undefined && `, ${entries} entries`}</title>
  </g>`;
}

function Grid({ conditions, said }) {
  return html`<div class="graph grid"><p class="said" role="status">${said}</p>
    <div role="img" aria-label="The nodes, which the table of members lists">
      ${[...conditions].map(([name, condition]) => html`<span key=${name} class=${`node ${colourOf(name)}`} title=${`${name} ${AWAY[condition] ?? "is running"}`}>${labelOf(name)}</span>`)}
    </div></div>`;
}

export function Graph() {
  const names = meshNames();
  const seen = views();
  const links = cables(names, seen);
  const conditions = new Map(names.map((name) => [name, conditionOf(name, seen)]));
  const away = [...conditions].filter(([, condition]) => condition in AWAY);
  const group = islands(names.filter((name) => !(conditions.get(name) in AWAY)), links, ({ isUp }) => isUp);
  const said = caption(group, links, away);
  if (names.length > RING_MAX) return html`<${Grid} conditions=${conditions} said=${said} />`;
  const place = places(names, group);
  const isFew = names.length <= FEW;
  const isNamed = isFew || names.every((name) => name.length <= 10);
  // A trial needs the whole area, for its buttons and for partitions that move apart.
  const heights = [...place.values()].map(({ y }) => y);
  const [top, bottom] = store.trial ? [0, HEIGHT] : [Math.min(...heights) - MARGIN, Math.max(...heights) + MARGIN];
  return html`<div class=${isFew ? "graph" : "graph many"}>
    <svg viewBox="0 ${top} ${WIDTH} ${bottom - top}" role="img" aria-label=${said}>
      ${links.map((cable) => html`<${Cable} key=${cable.one + cable.other} cable=${cable} place=${place} isLively=${isFew} />`)}
      ${isFew && links.map((cable) => html`<${Behind} key=${cable.one + cable.other} cable=${cable} place=${place} />`)}
      ${names.map((name) => html`<${Spot} key=${name} name=${name} at=${place.get(name)} isNamed=${isNamed} condition=${conditions.get(name)} />`)}
    </svg>
    ${store.trial && isFew && links.map((cable) => html`<${CableButton} key=${cable.one + cable.other} cable=${cable} place=${place} />`)}
    <p class="said" role="status">${said}</p>
  </div>`;
}

// The view of durable work: counts, a filtered list of jobs, calls, messages and schedules, and retry of dead letters.

import { html, useEffect, useRef, useState } from "./vendor/preact.js";
import { useAnswer } from "./answer.js";
import { NodeMenu, nodeNames, NoSpeaker, speaker } from "./graph.js";
import { usePolling } from "./polling.js";
import { route, select, useDefault } from "./route.js";
import { Pager, Rows } from "./rows.js";
import { ask, commandAt, store } from "./store.js";
import { Box, counted, payload, short, Value } from "./value.js";
import { Counts, openJobs } from "./work.js";

const enc = encodeURIComponent;
// Ids in one request to retry: few enough for the request's timeout, and for progress to show.
const RETRY_BATCH = 100;
// A list of up to this many calls is cheap enough to load whenever the counts change.
const SHORT_LIST = 100;

const DEAD = "given up"; // the phase of a dead letter in the API
const PHASES = { "": "All", waiting: "Waiting or delayed", running: "Running", [DEAD]: "Dead letters" };
const KINDS = { "": "All", job: "Jobs", call: "Durable calls", message: "Messages", schedule: "Schedules", timer: "Timers", event: "Projections" };
const NO_FILTER = { phase: "", kind: "", actor: "", action: "" };

const listPath = (node, filters) => `kept-calls?${new URLSearchParams({ node, ...filters })}`;

const nameOf = (call) => `${call.system}/${call.parent && `${call.parent}/`}${call.actor} ${call.action}`;
const titleOf = (call) => (call.argument === null ? nameOf(call) : `${nameOf(call)} ${short(payload(call.argument))}`.slice(0, 100));
const when = (ms) => new Date(ms).toLocaleString();
const isDead = (call) => call.phase === DEAD;
// The API lists a call that is not due yet as waiting, but counts it as delayed.
const phaseOf = (call) => (isDead(call) ? "dead letter" : call.phase === "waiting" && call.at_ms > Date.now() ? "delayed" : call.phase);
const hasProgress = (call) => call.fraction > 0 || call.text !== "";
const progressOf = (call) => `${Math.round(call.fraction * 100)}\u00a0% ${call.text}`;
const matches = (call, text) => [titleOf(call), call.kind, phaseOf(call), call.by, call.reason, call.id].join(" ").toLowerCase().includes(text.toLowerCase());

/** Quotes a text as one word for a shell. */
const quoted = (text) => (/^[\w.:/-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`);

/** The most important fact of a call, for its row. */
function brief(call) {
  if (isDead(call)) return call.reason.replace(/^handler_error: /, "");
  if (call.phase === "running") return hasProgress(call) ? progressOf(call) : "running";
  return call.reason ? `retry ${when(call.at_ms)}: ${call.reason}` : when(call.at_ms);
}

/** The buttons of operators. Dropping cannot be undone, so it takes a second click. */
function Changes({ call, node, poll }) {
  const [isSure, beSure] = useState(false);
  const [message, report] = useState("");
  const change = async (verb) => {
    beSure(false);
    try {
      const { is_found } = await ask(`kept-calls/${enc(call.id)}/${verb}?node=${enc(node)}`, null);
      report(is_found ? "" : "It no longer exists.");
    } catch (error) {
      report(error.message);
    }
    await poll();
  };
  return html`<div class="operation">
      ${isDead(call) && html`<button class="main" onClick=${() => change("retry")}>Retry</button>`}
      ${call.kind !== "timer" && html`<button onClick=${() => (isSure ? change("drop") : beSure(true))}>${isSure ? "Drop permanently" : "Drop"}</button>`}
    </div>
    <p class="bad small" role="status">${message}</p>`;
}

/** Yields all calls that match the filters, also beyond the rows that are shown. */
async function* allCalls(node, filters) {
  let token = "";
  do {
    const page = await ask(listPath(node, { ...filters, page_token: token }));
    yield* page.calls;
    token = page.next_page_token;
  } while (token);
}

/** Loads a page. A search goes on through later pages, until it has a page of matches or `isOutdated` returns true. */
async function loadPage(path, text, isOutdated) {
  const page = await ask(path);
  const size = page.calls.length;
  let found = page.calls.filter((call) => matches(call, text)).length;
  while (page.next_page_token && text && found < size && !isOutdated()) {
    const later = await ask(path.replace(/page_token=[^&]*/, `page_token=${enc(page.next_page_token)}`));
    const calls = later.calls.filter((call) => matches(call, text));
    page.calls.push(...calls);
    page.next_page_token = later.next_page_token;
    found += calls.length;
  }
  return { ...page, path };
}

/** The current page of the calls that match, and the functions that change it. */
function usePage(node, filters, text) {
  const list = `${listPath(node, filters)}\n${text}`;
  const [visited, go] = useState({});
  const tokens = visited.list === list ? visited.tokens : [""];
  const path = listPath(node, { ...filters, page_token: tokens.at(-1) });
  const query = `${path}\n${text}`;
  const wanted = useRef();
  wanted.current = query;
  const [response, poll] = usePolling(() => loadPage(path, text, () => wanted.current !== query), query);
  const isLoaded = response?.query === query;
  return {
    response,
    poll,
    isLoaded,
    isCurrent: response?.path === path, // while a search runs, its matches among the loaded calls are shown
    number: tokens.length,
    back: tokens.length > 1 && (() => go({ list, tokens: tokens.slice(0, -1) })),
    forward: isLoaded && response.next_page_token && (() => go({ list, tokens: [...tokens, response.next_page_token] })),
  };
}

async function deadLetterIds(node, filters, text) {
  const ids = new Set();
  for await (const call of allCalls(node, { ...filters, phase: DEAD })) if (isDead(call) && matches(call, text)) ids.add(call.id);
  return [...ids];
}

async function findCall(node, filters, id) {
  for await (const call of allCalls(node, filters)) if (call.id === id) return call;
}

/** Retries all dead letters that match. The ids are collected first, so that a call that fails again is not retried twice. */
function RetryAll({ node, filters, text, isOffered, poll }) {
  const [ids, confirm] = useState(null);
  const [message, report] = useState("");
  const [isBusy, beBusy] = useState(false);
  useEffect(() => confirm(null), [JSON.stringify(filters), text]);
  const guarded = (work) => async () => {
    beBusy(true);
    await work().catch((error) => report((before) => `${before} ${error.message}`));
    beBusy(false);
  };
  const collect = guarded(async () => {
    report("");
    confirm(await deadLetterIds(node, filters, text));
  });
  const retry = guarded(async () => {
    confirm(null);
    let retried = 0;
    let refusal = "";
    for (let start = 0; start < ids.length; start += RETRY_BATCH) {
      try {
        const { found } = await ask(`kept-calls/retry?node=${enc(node)}`, { ids: ids.slice(start, start + RETRY_BATCH) });
        retried += found.filter(Boolean).length;
      } catch (error) {
        // A node retries the other calls of a request in which it refuses one, such as an expired one.
        if (error.code !== "invalid_request") throw error;
        refusal ||= error.message;
      }
      report(refusal ? `${refusal}. Dead letters without such a problem are retried.` : `Retried ${counted(retried)} of ${counted(ids.length)}.`);
    }
    await poll();
  });
  return (isOffered || message) && html`<div class="bulk">
    ${isOffered && (ids
      ? html`<button class="main" onClick=${retry}>Retry ${counted(ids.length)} dead letter${ids.length === 1 ? "" : "s"}</button><button onClick=${() => confirm(null)}>Cancel</button>`
      : html`<button disabled=${isBusy} onClick=${collect}>Retry all matching dead letters…</button>`)}
    <span class="quiet small" aria-live="polite">${message}</span></div>`;
}

function Call({ call, isGone, mayChange, node, poll }) {
  // A reader may list jobs but not open them; the details are then left out.
  const details = async () => (call.kind === "job" ? ask(`jobs/${enc(call.id)}?node=${enc(node)}`).catch(() => null) : null);
  const job = useAnswer(details, call.id, [call.phase, call.at_ms]);
  const facts = [
    [isDead(call) ? "Failed" : "Due", when(call.at_ms)], ["Repeats", call.times], ["Reason", call.reason],
    ["Node", job?.node], ["Attempts", job?.attempt || null], ["Requested by", call.by], ["Argument", payload(call.argument)],
  ].filter(([, value]) => value !== "" && value !== null && value !== undefined);
  return html`<section class="card entry" aria-label=${nameOf(call)}>
    <header><h2>${call.action}</h2><span class="pill made">${call.kind}</span>
      <span class=${`pill ${isGone ? "made" : isDead(call) ? "cut" : ""}`}>${isGone ? "no longer listed" : phaseOf(call)}</span></header>
    <p class="quiet">of ${call.system}/${call.actor}${call.parent && `, an instance of ${call.parent}`}</p>
    ${!isGone && hasProgress(call) && html`<p class="whole"><progress max="1" value=${call.fraction} aria-label="Progress"></progress> ${progressOf(call)}</p>`}
    <${Box} class="whole"><dl class="map">${facts.map(([name, value]) => html`<dt key=${name}>${name}</dt><dd><${Value} value=${value} /></dd>`)}</dl></${Box}>
    ${job?.traceback && html`<pre class="traceback" tabindex="0" role="region" aria-label="Traceback">${job.traceback}</pre>`}
    ${isGone ? html`<p class="quiet small">It has finished, was dropped, or no longer matches the filters.</p>` : mayChange && html`<${Changes} call=${call} node=${node} poll=${poll} />`}
    ${call.kind === "job" && html`<p class="quiet small">To get its result: <code>${commandAt(node, `crdtmesh job ${quoted(call.id)}`)}</code></p>`}
  </section>`;
}

function Filters({ filters, filter }) {
  const menu = (title, field, options) => html`<label>${title}<select value=${filters[field]} onChange=${(event) => filter({ ...filters, [field]: event.target.value })}>
    ${Object.entries(options).map(([value, text]) => html`<option value=${value}>${text}</option>`)}</select></label>`;
  return html`<div class="operation">${menu("Phase", "phase", PHASES)}${menu("Kind", "kind", KINDS)}</div>
    ${filters.actor && html`<p class="bulk small">Only ${filters.actor} ${filters.action}
      <button onClick=${() => filter({ ...filters, actor: "", action: "" })}>Show all actions</button></p>`}`;
}

/** A trial asks every node, and the sides of a partition know different work. */
function TrialNodes({ node }) {
  return html`<section class="card about" aria-label="Node">
    <p>To see a job wait, disconnect a node in the Mesh view and queue an invoice there.</p>
    <${NodeMenu} title="Work known to" node=${node} choose=${(name) => select("calls", { ...route().parameters, id: "", node: name })} /></section>`;
}

export function Calls() {
  const chosen = route().parameters.node;
  const names = nodeNames();
  const hasJobs = (name) => store.nodes[name]?.is_reached && openJobs(store.nodes[name].status) > 0;
  const node = names.includes(chosen) ? chosen : names.find(hasJobs) ?? speaker();
  if (!speaker()) return html`<${NoSpeaker} />`;
  return html`${store.isTrial && html`<${TrialNodes} node=${node} />`}
    ${store.nodes[node]?.is_reached === false ? html`<p class="wait">${node} does not answer, so its work is not known.</p>` : html`<${Work} node=${node} />`}`;
}

function Work({ node }) {
  const { id, ...parameters } = route().parameters;
  const filters = Object.fromEntries(Object.keys(NO_FILTER).map((field) => [field, parameters[field] ?? ""]));
  const [text, search] = useState("");
  const page = usePage(node, filters, text);
  const { response, poll, isCurrent } = page;
  const counts = JSON.stringify(store.nodes[node]?.status?.work?.map((row) => [row.waiting, row.delayed, row.running, row.dead]));
  useEffect(() => void (response?.calls?.length <= SHORT_LIST && !text && poll()), [counts]);
  const own = store.isTrial ? { node } : {}; // another node may not know the selected call
  const last = useRef(); // the chosen call stays on the page when it leaves the list
  const filter = (wanted) => select("calls", { ...own, ...wanted });
  const { calls = [], next_page_token: next, may_change: mayChange } = isCurrent ? response : {};
  useDefault("calls", !id && calls[0] && { ...own, id: calls[0].id });
  const found = calls.filter((call) => matches(call, text));
  const shown = id ? calls.find((call) => call.id === id) : calls[0];
  // A URL may name a call beyond the rows that are shown. The search is costly, so it is repeated only after a change.
  const mayBeBeyond = Boolean(id) && !shown && Boolean(next || page.back || text);
  const [changes, countChange] = useState(0);
  const searched = useAnswer(async () => mayBeBeyond && { call: await findCall(node, filters, id).catch(() => undefined) }, `${id} ${mayBeBeyond}`, [changes]);
  const listed = shown ?? (searched?.call?.id === id ? searched?.call : undefined);
  const chosen = (last.current = listed ?? (last.current?.id === id ? last.current : undefined));
  const isMissing = id && !chosen && isCurrent && (!mayBeBeyond || searched);
  const rows = found.map((call) => ({
    key: call.id, name: titleOf(call), isChosen: call.id === chosen?.id, isBad: isDead(call), choose: () => filter({ ...filters, id: call.id }), value: () => brief(call),
  }));
  return html`<div class="work">
    <${Counts} status=${store.nodes[node]?.status} node=${node} mayChange=${response?.may_change} filter=${filter} />
    <div class="state">
      <section class="card keys" aria-label="Calls">
        <${Filters} filters=${filters} filter=${filter} />
        <input type="search" placeholder="Search the list" aria-label="Search the list" value=${text} onInput=${(event) => search(event.target.value)} />
        <${RetryAll} node=${node} filters=${filters} text=${text} isOffered=${mayChange && found.some(isDead)} poll=${poll} />
        ${response?.problem && html`<p class="bad small" role="alert">${response.problem}</p>`}
        ${response?.incomplete_nodes && html`<p class="quiet small">Timers of ${response.incomplete_nodes.join(", ")} may be missing.</p>`}
        ${(page.back || next) && html`<${Pager} page=${page} />`}
        <${Rows} key=${response?.path + text} rows=${rows} isStacked label=${`${found.length} calls`} empty=${page.isLoaded ? "Nothing matches." : response?.problem ? "" : "Loading…"} />
      </section>
      ${chosen && html`<${Call} key=${chosen.id} call=${chosen} isGone=${!listed} mayChange=${mayChange} node=${node} poll=${() => (countChange(changes + 1), poll())} />`}
      ${isMissing && html`<section class="card entry" aria-label="Not listed"><h2>Not listed</h2><p class="quiet">This call has finished, was dropped, or does not match the filters.</p></section>`}
    </div></div>`;
}

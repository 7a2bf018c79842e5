// The latest records of a stream, the newest first.

import { html } from "./vendor/preact.js";
import { amount, Heading } from "./collections.js";
import { eventsOf, read, useLive } from "./live.js";
import { short } from "./value.js";

const enc = encodeURIComponent;
const SHOWN = 100;

/** Yields the latest records in the order of their times, now and after each batch. */
async function* latest(path, node, signal) {
  const load = async () => {
    const records = [];
    let token = "";
    do {
      const page = await read(`${path}?${new URLSearchParams({ node, last: SHOWN, page_token: token })}`, signal);
      records.push(...page.records);
      token = page.next_page_token;
    } while (token);
    return records;
  };
  yield await load(); // a node that is catching up delays its first batch
  let records = null;
  for await (const batch of eventsOf(`${path}/follow?${new URLSearchParams({ node, cursor: "now" })}`, signal)) {
    // Only a read after the first batch leaves no gap before the followed records.
    const byId = new Map([...(records ?? (await load())), ...batch.records].map((record) => [record.id, record]));
    records = [...byId.values()].sort((one, other) => Date.parse(one.at) - Date.parse(other.at)).slice(-SHOWN);
    yield records;
  }
}

export function Stream({ node, place, name, collections, children }) {
  const path = `streams/${enc(place.system)}/${enc(name)}`;
  const size = collections.streams.find((each) => each.name === name)?.records;
  // A trim sends no batch, so the records are read again if the stream has fewer than a page.
  const { value: records = [], isLoaded, problem } = useLive((signal) => latest(path, node, signal), `${node} ${Math.min(size ?? 0, SHOWN)}`);
  return html`<section class="card entry sheet" aria-label=${`Stream ${name}`}>
    <${Heading} place=${place} name=${name} size=${size && amount(size, "record")}>${children}</${Heading}>
    ${problem && html`<p class="bad small" role="alert">${problem}</p>`}
    <p class="quiet small">${records.length ? `The latest ${amount(records.length, "record")}. New ones appear at the top.` : isLoaded ? `${node} has no records of this stream.` : !problem && "Loading…"}</p>
    ${records.length > 0 && html`<div class="cells records" tabindex="0" role="group" aria-label="Records"><table>
      <thead><tr><th>time</th><th>key</th><th>value</th><th>node</th></tr></thead>
      <tbody>${records.toReversed().map((record) => html`<tr key=${record.id}>
        <td class="quiet"><time datetime=${record.at} title=${record.at}>${new Date(record.at).toLocaleString()}</time></td>
        <td>${record.key}</td><td class="text">${short(record.value)}</td><td class="quiet">${record.node}</td></tr>`)}</tbody></table></div>`}
  </section>`;
}

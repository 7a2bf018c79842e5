// A table as columns and rows. The node sorts and filters it, and sends one page again whenever that changes.

import { html, useRef, useState } from "./vendor/preact.js";
import { amount, Heading } from "./collections.js";
import { isNumber, stringify } from "./json.js";
import { eventsOf, useLive } from "./live.js";
import { route, select } from "./route.js";
import { fieldOf, RowForm, valueFrom } from "./row.js";
import { Pager } from "./rows.js";
import { counted, cut, short } from "./value.js";

const enc = encodeURIComponent;
const PAGE_ROWS = 50;
// A page has at most 2 MiB, which seven of the largest rows fit.
const LARGE_PAGE_ROWS = 6;
const CELL_CHARS = 200;
const OPERATORS = ["=", "!=", "<", "<=", ">", ">="];

/** Yields {rows, size, hasMore} for the page that begins at `offset`, now and after each change. */
async function* pages({ path, node, where, order, keyField, offset }, signal) {
  // The node orders keys as text, so the key's field decides ties. It runs in the same direction, as the index does.
  let ties = keyField && ![keyField, `-${keyField}`].includes(order) ? [order?.startsWith("-") ? `-${keyField}` : keyField] : [];
  let size = PAGE_ROWS;
  for (;;) {
    const query = new URLSearchParams({ node, offset, limit: size + 1, ...(where && { where }) });
    for (const field of [order, ...ties].filter(Boolean)) query.append("order", field);
    try {
      for await (const { rows } of eventsOf(`${path}/follow?${query}`, signal)) yield { rows: rows.slice(0, size), size, hasMore: rows.length > size };
    } catch (error) {
      if (error.code === "invalid_operation" && ties.length) ties = []; // keys of both text and numbers have no order
      else if (error.code === "limit_reached" && size === PAGE_ROWS) size = LARGE_PAGE_ROWS;
      else throw error;
    }
  }
}

/** The key's field, and then every field that has been shown. Each has a value as an example of its type. */
function useColumns(rows, keyField) {
  const examples = useRef(new Map()).current;
  for (const row of rows) for (const [name, value] of Object.entries(row)) examples.set(name, examples.get(name) ?? value);
  return new Map([...examples].sort(([one], [other]) => (other === keyField) - (one === keyField) || one.localeCompare(other)));
}

function Filter({ columns, filter: { field, is, value }, apply }) {
  const names = [...new Set([field, ...columns.keys()])].filter(Boolean).sort((one, other) => columns.has(other) - columns.has(one));
  const submit = (event) => {
    event.preventDefault();
    apply(Object.fromEntries(new FormData(event.target)));
  };
  const menu = (title, name, options, chosen) => html`<label class=${name}>${title}<select name=${name}>
    ${options.map((each) => html`<option key=${each} value=${each} defaultSelected=${each === chosen}>${each}</option>`)}</select></label>`;
  return html`<form class="operation filter" aria-label="Filter" onSubmit=${submit}>
    ${menu("Field", "field", names, field)}${menu("Operator", "is", OPERATORS, is)}
    <label>Value<input name="value" defaultValue=${value} autocomplete="off" /></label>
    <button>Filter</button>${field && html`<button type="button" onClick=${() => apply({ field: "", is: "", value: "" })}>Show all</button>`}
  </form>`;
}

function Cells({ columns, rows, keyField, order, chosen, isStale, go }) {
  const classOf = (value) => (isNumber(value) ? "numeric" : (value ?? null) === null ? "quiet" : null);
  const head = ([name, example]) => html`<th key=${name} scope="col" class=${isNumber(example) ? "numeric" : null}
    aria-sort=${order === name ? "ascending" : order === `-${name}` ? "descending" : null}>
    <button onClick=${() => go({ order: order === name ? `-${name}` : name, from: "" })}>${name}</button></th>`;
  const cell = (row, name) => {
    const value = fieldOf(row, name);
    const text = cut(short(value), CELL_CHARS);
    if (name === keyField) return html`<th key=${name} scope="row" class=${classOf(value)}><button class="link" onClick=${() => go({ row: String(value) })}>${text}</button></th>`;
    return html`<td key=${name} class=${classOf(value)} title=${text}>${text}</td>`;
  };
  return html`<div class="cells" tabindex="0" role="group" aria-label="Rows" aria-busy=${isStale}><table>
    <thead><tr>${[...columns].map(head)}</tr></thead>
    <tbody>${rows.map((row) => html`<tr class=${keyField && String(row[keyField]) === chosen ? "chosen" : null}>${[...columns.keys()].map((name) => cell(row, name))}</tr>`)}</tbody>
  </table></div>`;
}

/** The URL has the operand as JSON, so that it means the same before any row has shown the field's type. */
const whereOf = ({ field, is = "=", value = '""' }) => field && `[[${stringify(field)},${stringify(is)},${value}]]`;

function Page({ node, place, name, keyField, formats, total, poll, children }) {
  const { order, field, is, value, from, row } = route().parameters;
  const go = (changed) => select("state", { ...route().parameters, ...changed });
  const path = `tables/${enc(place.system)}/${enc(name)}`;
  const offset = Math.max(0, Number.parseInt(from, 10) || 0);
  const wanted = { path, node, where: whereOf({ field, is, value }), order, keyField, offset };
  const live = useLive((signal) => pages(wanted, signal), JSON.stringify(wanted));
  const { rows = [], size = PAGE_ROWS, hasMore } = live.value ?? {};
  const columns = useColumns(rows, keyField);
  const [isAdding, add] = useState(false);
  const [mistake, report] = useState("");
  const apply = (filter) => {
    try {
      go({ ...filter, value: filter.field && stringify(valueFrom(filter.field, filter.value, columns.get(filter.field))), from: "" });
      report("");
    } catch (error) {
      report(error.message);
    }
  };
  const close = () => (add(false), go({ row: "" }), poll());
  const page = {
    number: Math.ceil(offset / size) + 1,
    back: offset > 0 && (() => go({ from: Math.max(0, offset - size) })),
    forward: live.isLoaded && hasMore && (() => go({ from: offset + size })),
  };
  const problem = mistake || live.problem;
  const range = rows.length ? `Rows ${counted(offset + 1)} to ${counted(offset + rows.length)}` : offset ? "No further rows." : field ? "No row matches." : `${node} has no rows of this table.`;
  return html`<div class=${row || isAdding ? "sheets both" : "sheets"}>
    ${(row || isAdding) && html`<${RowForm} key=${row} node=${node} system=${place.system} table=${name} rowKey=${row} keyField=${keyField} formats=${formats} columns=${columns} sign=${live.value} close=${close} />`}
    <section class="card entry sheet" aria-label=${`Table ${name}`}>
      <${Heading} place=${place} name=${name} size=${total && amount(total, "row")}>${children}
        ${keyField && html`<button class="main" onClick=${() => (add(true), go({ row: "" }))}>Add a row</button>`}</${Heading}>
      ${(columns.size > 0 || field) && html`<${Filter} key=${[field, is, value].join()} columns=${columns} filter=${{ field, is, value: value?.replace(/^"([^\\]*)"$/, "$1") }} apply=${apply} />`}
      ${problem && html`<p class="bad small" role="alert">${problem}</p>`}
      ${columns.size > 0 && html`<${Cells} columns=${columns} rows=${live.isLoaded || !live.problem ? rows : []} keyField=${keyField} order=${order ?? keyField} chosen=${row} isStale=${!live.isLoaded} go=${(changed) => (add(false), go(changed))} />`}
      <footer><p class="quiet small" role="status">${live.isLoaded ? range : !live.problem && "Loading… The node first indexes a large table."}</p>
        ${(page.back || hasMore) && html`<${Pager} page=${page} />`}</footer>
    </section></div>`;
}

export function Table({ collections, ...rest }) {
  const found = collections.tables.find((each) => each.name === rest.name);
  const known = useRef({ key_field: "", formats: {} }); // they stay known when the last row is deleted
  known.current = found ?? known.current;
  if (!collections.isLoaded) return html`<p class="wait">${collections.problem ?? "Loading…"}</p>`;
  return html`<${Page} ...${rest} keyField=${known.current.key_field} formats=${known.current.formats} total=${found?.rows} poll=${collections.poll} />`;
}

// The form of a table's row. It writes only the fields that were edited, so it undoes no concurrent edit.

import { html, useEffect, useRef, useState } from "./vendor/preact.js";
import { isNumber, parseExactly, stringify } from "./json.js";
import { read } from "./live.js";
import { updateEntry } from "./store.js";
import { cut } from "./value.js";

const enc = encodeURIComponent;

/** A row's own field. A name such as `constructor` must not find what every object inherits. */
export const fieldOf = (row, name) => (Object.hasOwn(row, name) ? row[name] : undefined);

const textOf = (value) => (typeof value === "string" ? value : (value ?? null) === null ? "" : stringify(value));
const isFloat = (value) => isNumber(value) && /[.e]/i.test(stringify(value));

// Bytes and infinities are read as tagged objects, which a write would store as objects.
const hasTag = (value) => /\{"\$+(bytes|float)":/.test(stringify(value ?? null));

function kindOf(value) {
  if ((value ?? null) === null) return "";
  if (isNumber(value)) return "a number";
  return { string: "text", boolean: "true or false" }[typeof value] ?? (Array.isArray(value) ? "a JSON list" : "a JSON object");
}

/** Returns what was typed as a value of the same type as `example`, or throws. Except in plain text, nothing means null. */
export function valueFrom(name, text, example, format) {
  const kind = kindOf(example);
  // A decimal or a time is stored as text, but no reader of its type takes empty text.
  if (["decimal", "time"].includes(format) && ["text", ""].includes(kind)) return text.trim() || null;
  if (kind === "text") return text;
  if (!text.trim()) return null;
  let value = text;
  try {
    value = parseExactly(isFloat(example) && /^\s*-?\d+\s*$/.test(text) ? `${text.trim()}.0` : text);
  } catch {
    // It is text.
  }
  if (kind && value !== null && kindOf(value) !== kind) throw new Error(`${name}: expected ${kind}, got ${cut(text, 64)}`);
  return value;
}

/** The stored row: undefined while it loads, and empty if there is none. It is read again when `sign` or `saves` changes. */
function useRow({ node, system, table, rowKey, sign, saves }, report) {
  const [row, show] = useState(rowKey ? undefined : {});
  useEffect(() => {
    if (!rowKey) return undefined;
    const controller = new AbortController();
    read(`tables/${enc(system)}/${enc(table)}?${new URLSearchParams({ node, key: rowKey })}`, controller.signal)
      .then(({ rows }) => show(rows[0]), (error) => controller.signal.aborted || report({ text: error.message, isBad: true }));
    return () => controller.abort();
  }, [node, sign, saves]);
  return row;
}

/** Without `rowKey`, it creates a row. `columns` maps each known field to an example of its values. */
export function RowForm({ node, system, table, rowKey, keyField, formats, columns, sign, close }) {
  const [message, report] = useState(null);
  const [saves, countSave] = useState(0); // the row may be on another page, whose changes give no sign
  const row = useRow({ node, system, table, rowKey, sign, saves }, report);
  const [edits, edit] = useState(new Map());
  const [isAsking, askFirst] = useState(false);
  const card = useRef();
  useEffect(() => void card.current.focus(), []);
  const exampleOf = (name) => fieldOf(row, name) ?? columns.get(name);
  const names = [...new Set([...columns.keys(), ...Object.keys(row ?? {})])];
  const isThere = row && (!rowKey || Object.keys(row).length > 0);

  const guarded = (work) => async (event) => {
    event.preventDefault();
    try {
      await work();
    } catch (error) {
      report({ text: error.outcome === "unknown" ? `${error.message}. It may have been written.` : error.message, isBad: true });
    }
  };
  const write = (key, operation, ...values) => updateEntry({ system, key: `${table}\x1f${key}`, type: "Row" }, node, operation, values);
  const fieldsOf = (chosen) => Object.fromEntries(chosen.map((name) => [name, valueFrom(name, edits.get(name) ?? "", exampleOf(name), fieldOf(formats, name))]));
  const insert = guarded(async () => {
    const fields = fieldsOf(names.filter((name) => !hasTag(exampleOf(name))));
    if (isFloat(fields[keyField])) throw new Error(`${keyField}: a key is text or an integer`);
    await write(fields[keyField], "insert", fields);
    close();
  });
  const save = guarded(async () => {
    if (!edits.size) return report({ text: "Nothing was changed." });
    const { is_changed: isChanged } = await write(rowKey, "update", fieldsOf([...edits.keys()]));
    countSave(saves + 1);
    edit((later) => new Map([...later].filter(([name, text]) => edits.get(name) !== text)));
    return report({ text: isChanged ? "Saved." : "It had no effect." });
  });
  const remove = guarded(async () => {
    await write(rowKey, "clear");
    close();
  });

  const field = (name) => {
    const stored = textOf(fieldOf(row, name));
    const isFixed = (rowKey && name === keyField) || hasTag(exampleOf(name));
    // An input would drop the line breaks of a text.
    return html`<label key=${name}>${name}<${stored.includes("\n") ? "textarea" : "input"} value=${edits.get(name) ?? stored} readonly=${isFixed}
      required=${name === keyField} placeholder=${kindOf(exampleOf(name))} autocomplete="off"
      onInput=${({ target: { value } }) => (edit((before) => new Map(before).set(name, value)), report(null))} /></label>`;
  };
  const title = rowKey ? `Row ${rowKey}` : "New row";
  return html`<section ref=${card} tabindex="-1" class="card entry row-form" aria-label=${title}>
    <header><h2>${title}</h2><div class="tools"><button onClick=${close}>Close</button></div></header>
    ${isThere ? html`<form onSubmit=${rowKey ? save : insert}>${names.map(field)}
      ${isAsking
        ? html`<div class="settle" role="alert"><p>Delete this row on all nodes?</p>
            <button key="keep" type="button" onClick=${() => askFirst(false)}>Keep it</button><button key="delete" type="button" class="bad" onClick=${remove}>Delete the row</button></div>`
        : html`<p class="bulk"><button class="main">${rowKey ? "Save" : "Insert"}</button>${rowKey && html`<button type="button" onClick=${() => askFirst(true)}>Delete…</button>`}</p>`}
    </form>` : html`<p class="quiet">${row ? `${node} has no such row.` : "Loading…"}</p>`}
    <p class=${message?.isBad ? "bad small" : "quiet small"} role="status">${message?.text}</p>
  </section>`;
}

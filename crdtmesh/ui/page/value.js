// Values of state as people read them. What users wrote is always a text node.

import { html, useLayoutEffect, useRef } from "./vendor/preact.js";
import { isNumber, parse, stringify } from "./json.js";

/** The data type in which opaque states are stored. */
export const OPAQUE = "LWWRegister";

const isPlain = (value) => value === null || typeof value !== "object";

export const counted = (number) => number.toLocaleString("en");

/** Shortens a text, and shows that it has. */
export const cut = (text, length) => (text.length > length ? `${text.slice(0, length).toWellFormed()}…` : text);

/** A value on one line. */
export function short(value) {
  if (typeof value === "string") return value;
  if (isNumber(value)) return value.rawJSON ?? String(value);
  if (Array.isArray(value)) return value.map(short).join(", ") || "empty";
  if (value && typeof value === "object") return Object.entries(value).map(([key, each]) => `${key}: ${short(each)}`).join(", ") || "empty";
  return value === null || value === undefined ? "–" : String(value);
}

/**
 * A value by its shape: a number large, a list as chips, a map as a list with its keys. What `other`, a list too, does not have is
 * marked by the class `mark`.
 */
export function Value({ value, depth = 0, other, mark }) {
  if (isNumber(value)) return html`<span class="number">${short(value)}</span>`; // ungrouped, because it may be a year or a postal code
  if (typeof value === "string") return html`<span class=${value ? "text" : "quiet"}>${value || "empty text"}</span>`;
  if (isPlain(value)) return html`<span class="quiet">${short(value)}</span>`;
  if (Array.isArray(value)) {
    if (!value.length) return html`<span class="quiet">empty</span>`;
    const same = Array.isArray(other) ? new Set(other.map((each) => stringify(each))) : null;
    const markOf = (each) => (same && !same.has(stringify(each)) ? mark : null);
    return html`<ul class="chips">${value.map((each, at) => html`<li key=${at} class=${markOf(each)}><${Value} value=${each} depth=${depth + 1} /></li>`)}</ul>`;
  }
  if (depth > 8) return html`<span class="text">${stringify(value)}</span>`;
  if (!Object.keys(value).length) return html`<span class="quiet">empty</span>`;
  return html`<dl class="map">${Object.entries(value).map(([key, each]) => html`<dt>${key}</dt><dd><${Value} value=${each} depth=${depth + 1} /></dd>`)}</dl>`;
}

/** A box that scrolls where its content is long. The keyboard reaches it then, and passes by it else. */
export function Box({ as = "div", ...rest }) {
  const box = useRef();
  useLayoutEffect(() => {
    if (box.current.scrollHeight > box.current.clientHeight) box.current.tabIndex = 0;
    else box.current.removeAttribute("tabindex");
  });
  return html`<${as} ref=${box} ...${rest} />`;
}

/** An opaque state without its envelope: the JSON itself, or the fields of a message. Other values are returned as they are. */
function unwrapped(value) {
  if (isPlain(value) || typeof value["@type"] !== "string") return value;
  const { "@type": url, "@tags": tags = {}, base64, ...fields } = value;
  if (base64 !== undefined && !Object.keys(fields).length) return `${url.split("/").pop()}, about ${counted(Math.round(String(base64).length * 0.75))} bytes`;
  const state = url.endsWith("JSONType") ? fields.value : fields;
  const own = Object.entries(tags ?? {}).filter(([name]) => !name.startsWith("crdtmesh."));
  return own.length ? { ...(isPlain(state) || Array.isArray(state) ? { state } : state), "(tags)": Object.fromEntries(own) } : state;
}

/** An argument, result or event as it is shown: a protobuf message by its fields, without its bytes. */
export const payload = (value) => (typeof value?.base64 === "string" ? unwrapped(value) : value);

/** The value of an entry as it is shown. Of a Yjs document, which only editors can read, that is its size. */
export function readable(type, value) {
  if (type === "YDocument" && typeof value === "string") return `a document of ${counted(value.length / 2)} bytes`;
  return type === OPAQUE ? unwrapped(value) : value;
}

/** What somebody typed for an argument: JSON where it is some, else a text. */
export function typed(text) {
  try {
    return parse(text);
  } catch {
    return text;
  }
}

// The editor of a trial cluster: one Yjs document, open at each node by the provider that every Yjs editor uses.

import { html, useLayoutEffect, useRef, useState } from "./vendor/preact.js";
import {
  createAbsolutePositionFromRelativePosition, createRelativePositionFromJSON, createRelativePositionFromTypeIndex, Doc, UndoManager, WebsocketProvider,
} from "./vendor/yjs.js";
import { editsBetween, merged } from "./edits.js";
import { guardUnsent } from "./route.js";
import { store } from "./store.js";
import { Card, Heal } from "./trial.js";

const DOCUMENT = "notes/page";

/** The document as one node has it, with the text box in which it is written. */
class Sheet {
  constructor(node) {
    const doc = new Doc();
    this.text = doc.getText("body");
    // Tabs of one browser would tell each other what they write, past the nodes.
    this.provider = new WebsocketProvider(`${location.origin.replace("http", "ws")}/mesh/y`, DOCUMENT, doc, { params: { node }, disableBc: true });
    this.undoManager = new UndoManager(this.text, { trackedOrigins: new Set([this]) });
    this.text.observe(() => this.show());
    this.provider.awareness.on("change", () => this.draw());
    this.provider.on("connection-close", (event) => {
      this.problem = event?.reason;
      this.draw();
    });
    this.provider.on("sync", (isSynced) => (this.isUnsent &&= !isSynced));
    this.node = node;
  }

  isAway() {
    return !this.provider.synced || store.trial.nodes[this.node] === "paused";
  }

  attach(box, draw) {
    this.box = box;
    this.draw = draw;
    this.shown = box.value;
    const color = getComputedStyle(box).getPropertyValue("--hue").trim();
    this.provider.awareness.setLocalStateField("user", { name: this.node, color, colorLight: `${color}33` });
    this.show();
  }

  /** Puts what the document has into the box, and leaves the cursor at the same characters. */
  show() {
    if (this.isComposing) return;
    this.shown = String(this.text);
    if (this.box.value !== this.shown) {
      const place = this.placeOf(this.provider.awareness.getLocalState());
      this.box.value = this.shown;
      if (place && document.activeElement === this.box) this.box.setSelectionRange(place.anchor, place.head);
    }
    this.draw();
  }

  /** Takes over what was typed; while letters are put together by several keys, others may have written. */
  write() {
    if (this.isComposing) return;
    const text = String(this.text);
    const changes = editsBetween(text, text === this.shown ? this.box.value : merged(this.shown, this.box.value, text));
    this.isUnsent ||= changes.length > 0 && this.isAway();
    this.text.doc.transact(() => {
      for (const { start, removed, inserted } of changes) {
        this.text.delete(start, removed);
        this.text.insert(start, inserted);
      }
    }, this);
    this.point();
  }

  compose(isComposing) {
    this.isComposing = isComposing;
    this.write();
    this.show();
  }

  /** Tells others where the cursor is. */
  point() {
    const at = (place) => createRelativePositionFromTypeIndex(this.text, place);
    this.provider.awareness.setLocalStateField("cursor", { anchor: at(this.box.selectionStart), head: at(this.box.selectionEnd) });
  }

  /** Where somebody's cursor is by now: {anchor, head}; null for none. */
  placeOf(state) {
    const at = (told) => createAbsolutePositionFromRelativePosition(createRelativePositionFromJSON(told), this.text.doc)?.index;
    if (!state?.cursor?.anchor || !state.cursor.head) return null;
    const [anchor, head] = [at(state.cursor.anchor), at(state.cursor.head)];
    return anchor === undefined || head === undefined ? null : { anchor, head };
  }

  /** The others that write here: {name, color, anchor, head}. */
  people() {
    const { awareness } = this.provider;
    return [...awareness.getStates()].flatMap(([id, state]) => {
      const place = id === awareness.clientID ? null : this.placeOf(state);
      return place ? [{ id, name: String(state.user?.name ?? "guest"), color: state.user?.color, ...place }] : [];
    });
  }

  undo(event) {
    const isBack = event.key.toLowerCase() === "z" && !event.shiftKey;
    if (!(event.ctrlKey || event.metaKey) || !(isBack || ["z", "y"].includes(event.key.toLowerCase()))) return;
    event.preventDefault(); // the box itself would undo what others wrote
    if (isBack) this.undoManager.undo();
    else this.undoManager.redo();
  }
}

/** What was written at a node that is away stays here until it is back, also while another view is shown. */
const sheets = new Map();
guardUnsent(() => [...sheets.values()].some((sheet) => sheet.isUnsent && sheet.isAway()));

function sheetOf(node) {
  if (!sheets.has(node)) sheets.set(node, new Sheet(node));
  return sheets.get(node);
}

/** Lies on the text, in the same letters: only cursors and selections are seen of it. */
function Cursors({ text, people }) {
  const places = [...new Set([0, ...people.flatMap(({ anchor, head }) => [anchor, head])])].sort((one, other) => one - other);
  return html`<div class="cursors" aria-hidden="true">${places.map((place, at) => {
    const owner = people.find(({ anchor, head }) => Math.min(anchor, head) <= place && place < Math.max(anchor, head));
    return [
      people.filter(({ head }) => head === place).map(({ id, name, color }) => html`<i key=${id} style=${{ "--hue": color }}><b>${name}</b></i>`),
      html`<span class=${owner && "chosen"} style=${{ "--hue": owner?.color }}>${text.slice(place, places[at + 1])}</span>`,
    ];
  })}${"\n "}</div>`;
}

function Paper({ node }) {
  const box = useRef();
  const [, draw] = useState(0);
  const sheet = useRef();
  // A plain effect runs after the box is painted, so the first keys could be lost.
  useLayoutEffect(() => {
    sheet.current = sheetOf(node);
    sheet.current.attach(box.current, () => draw((count) => count + 1));
  }, [node]);
  const { shown = "", problem } = sheet.current ?? {};
  return html`<div class="paper"><div>
      <textarea ref=${box} spellcheck=${false} aria-label=${`The document at ${node}`} placeholder="Type here, and at another node"
        onInput=${() => sheet.current.write()} onKeyDown=${(event) => sheet.current.undo(event)} onKeyUp=${() => sheet.current.point()} onPointerUp=${() => sheet.current.point()}
        onCompositionStart=${() => (sheet.current.isComposing = true)} onCompositionEnd=${() => sheet.current.compose(false)}></textarea>
      <${Cursors} text=${shown} people=${sheet.current?.people() ?? []} />
    </div></div>
    ${problem && html`<p class="bad small" role="alert">${problem}</p>`}`;
}

export function Editor() {
  if (!store.trial) return html`<p class="wait">Loading…</p>`;
  return html`<section class="card about" aria-label="The document"><p><b>One document, open at every node.</b> Disconnect a node, type on both sides, and reconnect it. A program answers lines like <code>=12*7</code>.</p><${Heal} /></section>
    <div class="papers">${Object.keys(store.trial.nodes).map((name) => html`<${Card} key=${name} name=${name}><${Paper} node=${name} /></${Card}>`)}</div>`;
}

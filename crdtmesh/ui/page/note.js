// The text box of one node: sends what was typed to that node, and takes in what others write meanwhile.

import { editsBetween, merged, placeAfter } from "./edits.js";
import { html, useLayoutEffect, useRef } from "./vendor/preact.js";
import { guardUnsent } from "./route.js";
import { ask, newOperationId } from "./store.js";

const RETRY_MS = 500;
// The stream may still bring what the node had before our last edit; so long we wait for that edit to show there.
const STALE_MS = 300;

class Writer {
  constructor(node) {
    this.node = node;
    this.base = "";
    this.isSending = false;
    this.awaited = null;
  }

  /** Writes in this box from now on, and leaves there what was typed in the one before. */
  attach(box) {
    if (this.box) {
      box.value = this.box.value;
      box.className = this.box.className;
    }
    this.box = box;
  }

  /** Puts a text into the box, and leaves the cursor where it was meant. */
  show(text) {
    const { box } = this;
    if (box.value === text) return;
    const edits = editsBetween(box.value, text);
    const [from, to] = [box.selectionStart, box.selectionEnd];
    box.value = text;
    if (document.activeElement === box) box.setSelectionRange(placeAfter(from, edits), placeAfter(to, edits));
  }

  /** Takes what the node has by now. */
  take(text) {
    clearTimeout(this.timer);
    if (text === this.awaited) this.awaited = null;
    else if (this.isSending) return;
    else if (this.awaited !== null) {
      this.timer = setTimeout(() => {
        this.awaited = null;
        this.take(text);
      }, STALE_MS);
    } else {
      this.show(merged(this.base, this.box.value, text));
      this.base = text;
    }
  }

  /** Says whether the node can be written to; what is typed meanwhile goes out afterwards. */
  wake(isRunning) {
    this.isRunning = isRunning;
    this.send();
  }

  /** Applies an edit once, and returns the note. Throws only if it was not applied. */
  async edit(before, after) {
    const headers = { "Idempotency-Key": newOperationId() };
    for (let isRetry = false; ; isRetry = true) {
      try {
        const { answer } = await ask(`actors/trial/note/edit?node=${this.node}`, { before, after }, "POST", headers);
        // A retry may get the first attempt's result, which is outdated, or none.
        return isRetry ? (await ask(`state/trial/note?type=Text&node=${this.node}`)).value : answer;
      } catch (error) {
        if (!isRetry && error.outcome === "not_applied") throw error;
        this.box.classList.add("unsent");
        await new Promise((resolve) => setTimeout(resolve, RETRY_MS));
      }
    }
  }

  async send() {
    if (!this.isRunning || this.isSending || this.box.value === this.base) return;
    this.isSending = true;
    const before = this.base;
    const after = this.box.value;
    try {
      const answer = await this.edit(before, after);
      this.show(merged(after, this.box.value, answer));
      this.base = this.awaited = answer;
      this.isSending = false;
      this.box.classList.remove("unsent");
      this.send();
    } catch {
      // What was typed stays in the box, and goes out when the node is back.
      this.isSending = false;
      this.box.classList.add("unsent");
      setTimeout(() => this.send(), RETRY_MS);
    }
  }
}

/** What was typed at a node that is away stays here until it is back, also while another view is shown. */
const writers = new Map();
guardUnsent(() => [...writers.values()].some(({ box, base }) => box.value !== base));

function writerOf(node) {
  if (!writers.has(node)) writers.set(node, new Writer(node));
  return writers.get(node);
}

export function Note({ node, text, isUp, isRunning }) {
  const box = useRef();
  const writer = writerOf(node);
  // A plain effect runs after the box is painted, so the first keys could be lost.
  useLayoutEffect(() => writer.attach(box.current), [node]);
  useLayoutEffect(() => {
    if (text !== undefined) writer.take(text);
  }, [text]);
  useLayoutEffect(() => void writer.wake(isRunning), [isRunning]);
  return html`<textarea ref=${box} rows="4" spellcheck=${false} aria-label=${`The note, as ${node} has it`}
    disabled=${!isUp} onInput=${() => writer.send()}></textarea>`;
}

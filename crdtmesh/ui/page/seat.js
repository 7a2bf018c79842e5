// The trial's single seat, as one node offers it. Unlike the note, it changes only when a majority confirms.

import { html } from "./vendor/preact.js";
import { ask, changed, faults, newOperationId, store } from "./store.js";

const RETRY_MS = 1000;

/** The latest request at each node: {isPending, isUnknown, text}. It continues while another view is shown. */
const requests = new Map();

function show(node, request) {
  requests.set(node, { ...request, faults: faults() });
  changed();
}

const pause = () => new Promise((resolve) => setTimeout(resolve, RETRY_MS));

async function send(node, action) {
  const id = newOperationId();
  let isUnknown = false;
  show(node, { isPending: true, text: "Asking a majority…" });
  for (;;) {
    try {
      await ask(`actors/trial/seat/${action}?node=${node}`, { node }, "POST", { "Idempotency-Key": id });
      return show(node, { text: isUnknown ? "The retry has confirmed it." : "" });
    } catch (error) {
      // A later attempt that was not applied says nothing about an earlier one. Only the actor's own answer does.
      if (error.code === "handler_error") return show(node, { isRefused: true, text: `Refused: ${error.message}.` });
      isUnknown ||= error.outcome !== "not_applied";
      if (!isUnknown) return show(node, { text: error.message.includes("no majority") ? "Not applied: no majority." : `Not applied: ${error.message}` });
      show(node, { isPending: true, isUnknown, text: "Outcome unknown. Retrying with the same id, which settles it once the node has a majority again…" });
      await pause();
    }
  }
}

function lacksMajority(node) {
  const { is_reached: isReached, status } = store.nodes[node] ?? {};
  return Boolean(isReached && status && status.majority.missing.length > status.majority.may_be_away);
}

export function Seat({ node, holder, isUp }) {
  const last = requests.get(node);
  // A refusal is about one booking, which may reach this node after it.
  if (last?.isRefused && (last.holder ??= holder) !== holder) requests.delete(node);
  const request = requests.get(node);
  const { isPending = false, isUnknown, text } = request?.isPending || request?.faults === faults() ? request : {};
  const [action, label] = holder === node ? ["free", "Free"] : ["book", "Book"];
  const isOff = isPending || !isUp;
  // This node's copy may hold a write that no majority has confirmed.
  const state = isUnknown ? "unknown" : holder ? `booked at ${holder}` : "free";
  return html`<div class="seat" role="group" aria-label=${`The seat, as ${node} has it`}>
    <button aria-disabled=${isOff} aria-label=${`${label} the seat at ${node}`} onClick=${() => isOff || send(node, action)}>${label} the seat</button>
    <b>${state}</b>
    ${isUp && lacksMajority(node) && html`<span class="pill paused">no majority</span>`}
    <span class="quiet small" role="status">${text}</span>
  </div>`;
}

// A long list, of which only what can be seen is in the document.

import { html, useState } from "./vendor/preact.js";

const ROW_PX = 40;
const BEYOND = 8;
const SEEN = 20;

/** Rows of {key, name, value, depth, isOpen, isChosen, isBad, choose}; `isOpen` is for folders. */
export function Rows({ rows, label, empty = "Nothing here yet." }) {
  const [top, scroll] = useState(0);
  const first = Math.max(0, Math.floor(top / ROW_PX) - BEYOND);
  return html`<div class="rows" tabindex="0" role="group" aria-label=${label} onScroll=${(event) => scroll(event.target.scrollTop)}>
    <div style=${{ height: `${rows.length * ROW_PX}px` }}>
      ${rows.slice(first, first + SEEN + 2 * BEYOND).map(({ key, name, value, depth = 0, isOpen, isChosen, isBad, choose }, at) => html`<button key=${key} class="row"
        style=${{ top: `${(first + at) * ROW_PX}px`, paddingLeft: `${1.1 + depth}rem` }} aria-expanded=${isOpen} aria-current=${isChosen} onClick=${choose}>
        <span class="key">${name}</span>${value !== undefined && html`<span class=${`${isBad ? "bad" : "quiet"} value`}>${value()}</span>`}
      </button>`)}
    </div>
    ${!rows.length && html`<p class="quiet empty">${empty}</p>`}
  </div>`;
}

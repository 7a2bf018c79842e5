// A long list, of which only what can be seen is in the document.

import { html, useEffect, useRef, useState } from "./vendor/preact.js";
import { revealRecord } from "./route.js";

const ROW_PX = 40;
const STACKED_ROW_PX = 58;
const BEYOND = 8;
const SEEN = 20;

/** Rows of {key, name, value, depth, isOpen, isChosen, isBad, choose}; `isOpen` is for folders. `isStacked` puts the value below the name. */
export function Rows({ rows, label, isStacked = false, empty = "Nothing here yet." }) {
  const [top, scroll] = useState(0);
  const rowPx = isStacked ? STACKED_ROW_PX : ROW_PX;
  const list = useRef();
  const chosen = rows.findIndex((row) => row.isChosen);
  useEffect(() => { // a URL may select a row that is out of sight
    const offset = chosen * rowPx - list.current.scrollTop;
    if (chosen >= 0 && (offset <= -rowPx || offset >= list.current.clientHeight)) list.current.scrollTop = (chosen - 1) * rowPx;
  }, [rows[chosen]?.key]);
  const first = Math.max(0, Math.floor(top / rowPx) - BEYOND);
  return html`<div ref=${list} class=${isStacked ? "rows stacked" : "rows"} tabindex="0" role="group" aria-label=${label} onScroll=${(event) => scroll(event.target.scrollTop)}>
    <div style=${{ height: `${rows.length * rowPx}px` }}>
      ${rows.slice(first, first + SEEN + 2 * BEYOND).map(({ key, name, value, depth = 0, isOpen, isChosen, isBad, choose }, at) => html`<button key=${key} class="row"
        style=${{ top: `${(first + at) * rowPx}px`, height: `${rowPx}px`, paddingLeft: `${1.1 + depth}rem` }} aria-expanded=${isOpen} aria-current=${isChosen}
        onClick=${() => (choose(), isOpen === undefined && revealRecord())}>
        <span class="key">${name}</span>${value !== undefined && html`<span class=${`${isBad ? "bad" : "quiet"} value`}>${value()}</span>`}
      </button>`)}
    </div>
    ${!rows.length && html`<p class="quiet empty">${empty}</p>`}
  </div>`;
}

/** `back` and `forward` are falsy at the ends. */
export function Pager({ page: { number, back, forward } }) {
  const button = (label, go) => html`<button aria-disabled=${!go} onClick=${() => go && go()}>${label}</button>`;
  return html`<div class="pager" role="group" aria-label="Pages">
    ${button("Previous", back)}<span class="quiet small">Page ${number}</span>${button("Next", forward)}</div>`;
}

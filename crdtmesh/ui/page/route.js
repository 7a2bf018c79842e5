// The view and its selected record, in the URL's fragment: `#state?system=shop&key=milk`.

import { useEffect } from "./vendor/preact.js";
import { changed } from "./store.js";

/** Returns the name of the view and its parameters. */
export function route() {
  const [view, ...query] = location.hash.slice(1).split("?");
  return { view, parameters: Object.fromEntries([...new URLSearchParams(query.join("?"))].filter(([, value]) => value)) };
}

function fragmentOf(view, parameters) {
  const query = String(new URLSearchParams(Object.entries(parameters).filter(([, value]) => value)));
  return `#${view}${query && `?${query.replaceAll("%2F", "/")}`}`;
}

/** Goes to what the user has selected. The browser's Back button undoes it. */
export function select(view, parameters) {
  const fragment = fragmentOf(view, parameters);
  if (fragment === location.hash) return;
  history.pushState(null, "", fragment);
  dispatchEvent(new Event("hashchange")); // at once, so that no later click meets the previous record
}

/** Adds a view's default selection to the URL, without a history entry. `parameters` is falsy if there is nothing to add. */
export function useDefault(view, parameters) {
  const drawn = location.hash;
  useEffect(() => {
    if (!parameters || location.hash !== drawn || route().view !== view) return; // the user may have moved on
    history.replaceState(null, "", fragmentOf(view, { ...route().parameters, ...parameters }));
    changed();
  });
}

/** Has the browser ask before it leaves the page while `hasUnsent` returns true. */
export function guardUnsent(hasUnsent) {
  addEventListener("beforeunload", (event) => hasUnsent() && event.preventDefault());
}

/** Scrolls to the selected record if the screen is so narrow that it is below its list. */
export function revealRecord() {
  requestAnimationFrame(() => {
    const record = document.querySelector(".entry");
    if (record?.offsetTop > record?.previousElementSibling.offsetTop) record.scrollIntoView({ block: "nearest" });
  });
}

// Lists that the event stream does not carry, and that are therefore polled.

import { useEffect, useRef, useState } from "./vendor/preact.js";

// A thousand rows take a node a tenth of a second, so a long list is polled less often.
const POLL_MS = 2000;
const POLL_MS_MAX = 10_000;
const REST = 20;

/**
 * Calls `load` periodically, and at once when `query` changes. Returns the latest response and a function that polls now.
 * The response also has the `query` that it answers, and a `problem` if the last attempt failed.
 */
export function usePolling(load, query, pauseMsMax = POLL_MS_MAX) {
  const [response, show] = useState(null);
  const wanted = useRef();
  wanted.current = query;
  const poll = () => load().then(
    (found) => wanted.current === query && show({ ...found, query }),
    (error) => show((before) => ({ ...before, problem: error.message })),
  );
  useEffect(() => {
    let isOver = false;
    (async () => {
      while (!isOver) {
        const began = performance.now();
        if (!document.hidden) await poll();
        const pause = Math.min(pauseMsMax, Math.max(POLL_MS, REST * (performance.now() - began)));
        await new Promise((resolve) => setTimeout(resolve, pause));
      }
    })();
    return () => (isOver = true);
  }, [query]);
  return [response, poll];
}

// Answers of the node that follow what the stream brings.

import { useEffect, useRef, useState } from "./vendor/preact.js";

// What goes on changing is asked for after ever longer pauses: an answer takes the node ten milliseconds.
const PAUSE_MS = 1000;
const PAUSE_MS_MAX = 2000;

/**
 * The answer to a question, asked again when one of the signs is another object than before; null until it is there.
 * @param {(tell: (found: unknown) => void) => Promise<unknown>} ask may tell what it has before all is there.
 * @param {string} name of the question: an answer to an earlier one is not shown.
 * @param {unknown[]} signs always as many.
 */
export function useAnswer(ask, name, signs) {
  const [{ of, found }, show] = useState({});
  const last = useRef({ at: 0, pause: 0 }).current;
  useEffect(() => {
    const wait = last.name === name ? last.at + last.pause - performance.now() : 0;
    last.name = name;
    const timer = setTimeout(async () => {
      const now = performance.now();
      last.pause = now < last.at + 2 * last.pause ? Math.min(PAUSE_MS_MAX, 2 * last.pause) : PAUSE_MS;
      last.at = now;
      const tell = (found) => last.name === name && show({ of: name, found });
      tell(await ask(tell));
    }, Math.max(0, wait));
    return () => clearTimeout(timer);
  }, [name, ...signs]);
  return of === name ? found : null;
}

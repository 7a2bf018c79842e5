// Follows the server-sent events of a table or a stream. Unlike `EventSource`, it gets the message of a refusal.

import { useEffect, useState } from "./vendor/preact.js";
import { parseExactly } from "./json.js";

const RETRY_MS = 2000;

/** Yields the content of each event. It ends only by throwing. */
export async function* eventsOf(path, signal) {
  const response = await fetch(`/mesh/v1/${path}`, { signal });
  if (!response.ok) throw failure(await response.json());
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
  let rest = "";
  for (let piece = await reader.read(); !piece.done; piece = await reader.read()) {
    const lines = (rest + piece.value).split("\n");
    rest = lines.pop();
    for (const line of lines.filter((each) => each.startsWith("data: "))) {
      const content = parseExactly(line.slice("data: ".length));
      if (content.error) throw failure(content);
      yield content;
    }
  }
  throw new Error("The connection has ended.");
}

/** Like `ask`, but whole floats stay floats. */
export async function read(path, signal) {
  const response = await fetch(`/mesh/v1/${path}`, { signal });
  const content = parseExactly(await response.text());
  if (!response.ok) throw failure(content);
  return content;
}

const failure = ({ error }) => Object.assign(new Error(error.message), error);

function useIsHidden() {
  const [isHidden, hide] = useState(document.hidden);
  useEffect(() => {
    const update = () => hide(document.hidden);
    document.addEventListener("visibilitychange", update);
    return () => document.removeEventListener("visibilitychange", update);
  }, []);
  return isHidden;
}

/**
 * The latest value of the async generator `follow(signal)`, which starts again after a failure and when `query` changes.
 * Until the new query has a value, the previous one is returned with `isLoaded` false. A hidden page follows nothing.
 */
export function useLive(follow, query) {
  const [latest, show] = useState({});
  const isHidden = useIsHidden();
  useEffect(() => {
    if (isHidden) return undefined;
    const controller = new AbortController();
    const { signal } = controller;
    (async () => {
      while (!signal.aborted) {
        try {
          for await (const value of follow(signal)) if (!signal.aborted) show({ query, value });
        } catch (error) {
          if (!signal.aborted) show((before) => ({ ...before, failed: query, problem: error.message }));
        }
        await new Promise((resolve) => setTimeout(resolve, RETRY_MS));
      }
    })();
    return () => controller.abort();
  }, [query, isHidden]);
  return { value: latest.value, isLoaded: latest.query === query, problem: latest.failed === query && latest.problem };
}

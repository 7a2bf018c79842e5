/** Passes the W3C trace context of a turn on to the calls that its handler makes. */
import { AsyncLocalStorage } from 'node:async_hooks'

type Metadata = Readonly<Record<string, string>>

/** The metadata of the running turn, if that is traced. */
const running = new AsyncLocalStorage<Metadata | undefined>()

/** Runs a handler. The storage slows every promise of the process, so it stays off until a turn is traced. */
export function inTrace<T>(metadata: Metadata | undefined, handle: () => T): T {
  const traced = metadata?.traceparent ? metadata : undefined
  return traced === running.getStore() ? handle() : running.run(traced, handle)
}

/** Adds the trace context of a turn, by default the running turn, to a call's metadata that has none. */
export function withTrace(metadata: Metadata = {}, turn = running.getStore()): Record<string, string> {
  if (!turn?.traceparent || 'traceparent' in metadata) return metadata
  const { traceparent, tracestate } = turn
  return { traceparent, ...(tracestate && { tracestate }), ...metadata }
}

export function traceIdOf(traceparent: string): string {
  return /^[0-9a-f]{2}-([0-9a-f]{32})-/.exec(traceparent)?.[1] ?? ''
}

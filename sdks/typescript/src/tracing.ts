/** Passes the W3C trace context and the operation id of a turn on to the calls that its handler makes. */
import { AsyncLocalStorage } from 'node:async_hooks'
import { type ActorName, actorKey } from './handles.js'
import { ClientCalls, OPERATION_METADATA } from './passed.js'

type Metadata = Readonly<Record<string, string>>

/** The client calls of the running turn, if that has a trace or an operation id to pass on. */
const running = new AsyncLocalStorage<ClientCalls | undefined>()

/** Runs a handler. The storage slows every promise of the process, so it stays off until a turn needs it. */
export function inTurn<T>(actor: ActorName, metadata: Metadata | undefined, handle: () => T): T {
  const isNeeded = metadata?.traceparent || metadata?.[OPERATION_METADATA]
  const calls = isNeeded ? new ClientCalls(actorKey(actor), metadata) : undefined
  return calls === running.getStore() ? handle() : running.run(calls, handle)
}

export function runningCalls(): ClientCalls | undefined {
  return running.getStore()
}

/** Adds the trace context of a turn, by default the running turn, to a call's metadata that has none. */
export function withTrace(metadata: Metadata = {}, turn = running.getStore()?.metadata): Record<string, string> {
  if (!turn?.traceparent || 'traceparent' in metadata) return metadata
  const { traceparent, tracestate } = turn
  return { traceparent, ...(tracestate && { tracestate }), ...metadata }
}

export function traceIdOf(traceparent: string): string {
  return /^[0-9a-f]{2}-([0-9a-f]{32})-/.exec(traceparent)?.[1] ?? ''
}

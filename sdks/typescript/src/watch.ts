/** Watches of one entry. */

import { create } from '@bufbuild/protobuf'
import { follow } from './follow.js'
import type { Transport } from './transport.js'
import { copyOf, fromData, identity, isUnchanged, readerValue, type Value } from './values.js'
import { State, type StateChange, StateChange_Kind, WatchStateRequestSchema } from './wire/crdtmesh/v1/state_pb.js'

interface WatchOptions {
  type?: string
  signal?: AbortSignal
}

/** Yields the entry's value, and again whenever it changes. A slow reader gets only the latest value. */
export async function* watch(
  { mesh, system, key }: { mesh: Transport; system: string; key: string },
  { type = '', signal }: WatchOptions,
): AsyncGenerator<Value | undefined, void> {
  const request = create(WatchStateRequestSchema, { system, type, selection: { case: 'key', value: key } })
  const stopped = new AbortController()
  const stop = () => stopped.abort()
  const copies = new WeakMap<object, Value>()
  let value: Value | undefined
  let hasNews = false
  let shown: string | undefined
  let failure: { reason: unknown } | undefined
  let wake = () => {}

  // Reads changes as they arrive, because a connection buffers hundreds before the node notices a slow reader.
  async function read(): Promise<void> {
    for await (const message of follow(mesh, State.method.watch, request, stopped.signal)) {
      request.resumeToken = message.resumeToken
      for (const change of message.changes) value = after(value, change)
      hasNews ||= message.changes.length > 0
      wake()
    }
  }

  signal?.addEventListener('abort', stop)
  if (signal?.aborted) stop()
  read().catch((reason) => {
    failure = { reason }
    wake()
  })
  try {
    while (true) {
      const now = value === undefined ? 'none' : identity(value)
      if (hasNews && now !== shown) {
        shown = now
        hasNews = false
        yield value && readerCopy(value, copies)
      } else if (failure) throw failure.reason
      else {
        hasNews = false
        await new Promise<void>((resolve) => {
          wake = resolve
        })
      }
    }
  } finally {
    signal?.removeEventListener('abort', stop)
    stop()
  }
}

/**
 * Copies a value, because the reader may edit it, and the next difference applies to the original. A record keeps its
 * copy until either of them changes, so that a reader can compare records by identity.
 */
function readerCopy(value: Value, copies: WeakMap<object, Value>): Value {
  const copyRecord = (record: Value): Value => {
    if (typeof record !== 'object' || record === null) return record
    const earlier = copies.get(record)
    if (earlier && isUnchanged(earlier, record)) return earlier
    const copy = copyOf(record)
    copies.set(record, copy)
    return copy
  }
  if (Array.isArray(value)) return value.map(copyRecord)
  if (typeof value !== 'object' || value === null || value instanceof Uint8Array || value instanceof Number) {
    return copyOf(value)
  }
  return Object.fromEntries(Object.entries(value).map(([key, record]) => [key, copyRecord(record)]))
}

/** Returns the value after a change. Large sets and maps arrive as differences. */
function after(before: Value | undefined, change: StateChange): Value | undefined {
  if (change.set) {
    const removed = new Set(change.set.removed.map((element) => identity(fromData(element))))
    const kept = ((before ?? []) as Value[]).filter((element) => !removed.has(identity(element)))
    return [...kept, ...change.set.added.map(fromData)]
  }
  if (change.map) {
    const entries = new Map(Object.entries((before ?? {}) as Record<string, Value>))
    for (const { key, newValue } of change.map.keys) {
      if (newValue) entries.set(key, readerValue({ type: change.key?.type ?? '', data: newValue }))
      else entries.delete(key)
    }
    return Object.fromEntries(entries)
  }
  return change.kind === StateChange_Kind.DELETED || change.kind === StateChange_Kind.ABSENT
    ? undefined
    : readerValue(change.value)
}

/** Reads the states of single-writer actors, which are stored as type URL, bytes and tags. */
import { notApplied } from './errors.js'
import { decodePayload } from './payloads.js'
import type { Value } from './values.js'

/** Returns the type URL and the bytes of a single-writer state, and `undefined` for any other value. */
export function opaqueParts(value: Value | undefined): [typeUrl: string, payload: Uint8Array] | undefined {
  const [typeUrl, payload] = Array.isArray(value) && value.length === 3 ? value : []
  return typeof typeUrl === 'string' && payload instanceof Uint8Array ? [typeUrl, payload] : undefined
}

/** Decodes a single-writer state, and returns other values as they are. Throws a MeshError if it can't be decoded. */
export function stateIn<T>(value: Value | undefined): T | undefined {
  const parts = opaqueParts(value)
  try {
    return (parts ? decodePayload(...parts) : (value ?? undefined)) as T | undefined
  } catch (reason) {
    throw notApplied('unreadable_answer', `the state can't be read: ${(reason as Error).message}`)
  }
}

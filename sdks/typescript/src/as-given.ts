/**
 * Remembers what a schema has read each message from. An id that derives from an argument uses that source, so a
 * default that an earlier attempt lacked does not make a retried call a new one.
 */
import { fromText, toText } from './json.js'
import { encodePayload } from './payloads.js'
import { partsOf } from './shapes.js'

/** For each message: the JSON of its source, and its own JSON before any edit. */
const sources = new WeakMap<object, { given: string; read: string }>()
let hasSources = false

export function recordSource(message: object, given: object): void {
  sources.set(message, { given: toText(asGiven(given)), read: toText(message) })
  hasSources = true
}

/** Returns the payload that identifies an argument. That is `encoded`, unless the argument has unedited messages. */
export function identityOf(argument: unknown, encoded: [string, Uint8Array]): [string, Uint8Array] {
  const given = hasSources ? asGiven(argument) : argument
  return Object.is(given, argument) ? encoded : encodePayload(given)
}

/** Returns a value with the source of each unedited message, or the same object if it has none. */
function asGiven(value: unknown): unknown {
  if (typeof value !== 'object' || value === null || 'toJSON' in value) return value
  const source = sources.get(value)
  if (source && source.read === toText(value)) return fromText(source.given)
  const parts = partsOf(value).map(([step, part]) => ({ step, part, given: asGiven(part) }))
  if (parts.every(({ part, given }) => Object.is(part, given))) return value
  if (Array.isArray(value)) return parts.map(({ given }) => given)
  return Object.fromEntries(parts.map(({ step, given }) => [step, given]))
}

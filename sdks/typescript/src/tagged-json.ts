/** Reads and writes the JSON of a query, which has tags for bytes and infinities, and integers of 64 bits. */

import type { Value } from './values.js'

type Fields = Readonly<Record<string, Value>>

const TAG = /^\$+(bytes|float)$/

/** Returns the rows of a page, with the same types as the value of an entry. */
export function rowsIn(text: string): Fields[] {
  const rows: Fields[] = /\d{16}/.test(text) ? JSON.parse(text, withBigInts) : JSON.parse(text)
  return text.includes('"$') ? rows.map(untaggedFields) : rows
}

/** Returns a value in the form that `JSON.stringify` writes without a loss. */
export function tagged(value: unknown): unknown {
  if (value instanceof Number) return tagged(Number(value))
  if (typeof value === 'bigint') return JSON.rawJSON(String(value))
  if (value === Infinity || value === -Infinity) return { $float: String(value) }
  if (typeof value !== 'object' || value === null) return value
  if (value instanceof Uint8Array) return { $bytes: Buffer.from(value).toString('base64') }
  if (Array.isArray(value)) return value.map(tagged)
  const entries = Object.entries(value)
  const keyOf = (name: string) => (entries.length === 1 && TAG.test(name) ? `$${name}` : name)
  return Object.fromEntries(entries.map(([name, item]) => [keyOf(name), tagged(item)]))
}

function withBigInts(_: string, value: unknown, context?: { source?: string }): unknown {
  const source = context?.source ?? ''
  return typeof value === 'number' && !Number.isSafeInteger(value) && /^-?\d+$/.test(source) ? BigInt(source) : value
}

function untaggedFields(fields: Fields): Fields {
  return Object.fromEntries(Object.entries(fields).map(([name, item]) => [name, untagged(item)]))
}

function untagged(value: Value): Value {
  if (typeof value !== 'object' || value === null) return value
  if (Array.isArray(value)) return value.map(untagged)
  const [first, second] = Object.entries(value as Fields)
  if (!first || second || !TAG.test(first[0])) return untaggedFields(value as Fields)
  const [tag, item] = first
  if (tag === '$bytes') return new Uint8Array(Buffer.from(String(item), 'base64'))
  if (tag === '$float') return Number(item)
  return { [tag.slice(1)]: untagged(item) } // a user's own key, which has got another $
}

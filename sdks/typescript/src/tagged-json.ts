/** Reads the JSON of a query's rows, which has tags for bytes and infinities, and integers of 64 bits. */

import type { Fields } from './row-format.js'
import type { Value } from './values.js'

const TAG = /^\$+(bytes|float)$/

/** Returns the rows of a page, with the same types as the value of an entry. */
export function rowsIn(text: string): Fields[] {
  const rows: Fields[] = /\d{16}/.test(text) ? JSON.parse(text, withBigInts) : JSON.parse(text)
  return text.includes('"$') ? rows.map(untaggedFields) : rows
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

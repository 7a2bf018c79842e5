/** JSON that keeps the digits of large integers. Node 20 lacks `JSON.rawJSON`, so they pass as marked strings. */
import { randomUUID } from 'node:crypto'

const MARK = randomUUID()
const MARKED = new RegExp(`"${MARK}(-?\\d+)"`, 'g')

/** Matches if JSON text may have an integer beyond 2^53, which has at least 16 digits. */
const LONG_INTEGER = /\d{16}(?<![\w".]\d{16})/

/** Like `JSON.stringify`, but writes a bigint as its digits. */
export function toText(value: unknown): string {
  try {
    return JSON.stringify(value)
  } catch {
    // The cause is usually a bigint. Using a replacer takes twice as long.
    const marked = JSON.stringify(value, (_, item) => (typeof item === 'bigint' ? `${MARK}${item}` : item))
    return marked.replace(MARKED, '$1')
  }
}

/**
 * Like `JSON.parse`, but an integer whose digits a `number` would change becomes a bigint. The others stay numbers,
 * because JavaScript and Go write a float such as 1e18 as digits too.
 */
export function fromText(text: string): unknown {
  if (!LONG_INTEGER.test(text)) return JSON.parse(text)
  let isInString = false
  const marked = text.replace(/\\.|"|-?\d[\d.eE+-]*/g, (token) => {
    if (token === '"') isInString = !isInString
    return !isInString && /^-?\d{16,}$/.test(token) && String(Number(token)) !== token ? `"${MARK}${token}"` : token
  })
  return JSON.parse(marked, (_, item) =>
    typeof item === 'string' && item.startsWith(MARK) ? BigInt(item.slice(MARK.length)) : item,
  )
}

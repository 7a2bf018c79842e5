/** JSON that keeps the digits of large integers. */

/** Matches if JSON text may have an integer beyond 2^53, which has at least 16 digits. */
const LONG_INTEGER = /\d{16}(?<![\w".]\d{16})/

/** Like `JSON.stringify`, but writes a bigint as its digits. */
export function toText(value: unknown): string {
  try {
    return JSON.stringify(value)
  } catch {
    // The cause is usually a bigint. Using a replacer takes twice as long.
    return JSON.stringify(value, (_, item) => (typeof item === 'bigint' ? JSON.rawJSON(String(item)) : item))
  }
}

/**
 * Like `JSON.parse`, but an integer whose digits a `number` would change becomes a bigint. The others stay numbers,
 * because JavaScript and Go write a float such as 1e18 as digits too.
 */
export function fromText(text: string): unknown {
  if (!LONG_INTEGER.test(text)) return JSON.parse(text)
  return JSON.parse(text, (_, item, { source = '' }) =>
    /^-?\d{16,}$/.test(source) && String(item) !== source ? BigInt(source) : item,
  )
}

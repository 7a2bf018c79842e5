/** What a table declares about its fields. The cluster stores it, so that SQL compares them by value. */

/** How readers compare a field's text: as a number, as an ISO 8601 time, or as text. */
export type FieldFormat = 'decimal' | 'time' | 'text'

const KEYWORDS: Readonly<Record<FieldFormat, string>> = { decimal: 'decimal', time: 'date-time', text: 'text' }

/** Returns a field's JSON Schema as text; `undefined` if there is nothing to declare. Throws for an unknown format. */
export function schemaOf(name: string, format: FieldFormat | undefined, initial: unknown): string | undefined {
  if (format !== undefined && !Object.hasOwn(KEYWORDS, format)) {
    throw new TypeError(`formats: expected decimal, time or text for ${name}, got ${String(format).slice(0, 64)}`)
  }
  const text = JSON.stringify({ format: format && KEYWORDS[format], default: isJson(initial) ? initial : undefined })
  return text === '{}' ? undefined : text
}

function isJson(value: unknown): boolean {
  if (typeof value === 'number' || value instanceof Number) return Number.isFinite(Number(value))
  if (typeof value !== 'object') return typeof value === 'string' || typeof value === 'boolean'
  return value === null || (!(value instanceof Uint8Array) && Object.values(value).every(isJson))
}

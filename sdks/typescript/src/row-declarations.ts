/** What a table declares about its fields. The cluster stores it, so that SQL compares them by value. */

import { identity, type Value } from './values.js'

/** How readers compare a field's text: as a number, as an ISO 8601 time, or as text. */
export type FieldFormat = 'decimal' | 'time' | 'text'

const KEYWORDS: Readonly<Record<FieldFormat, string>> = { decimal: 'decimal', time: 'date-time', text: 'text' }

const DECIMAL = /^(-?)(?=\.?\d)(0|[1-9]\d*)?(?:\.(\d*))?(?:[eE]([-+]?\d{1,9}))?$/
const TIME = /^(\d{4}-\d\d-\d\d)(?:[T ](\d\d:\d\d(?::\d\d)?)(\.\d+)? ?(Z|[+-]\d\d:?\d\d)?)?$/

/** Returns a field's JSON Schema as text; `undefined` if there is nothing to declare. Throws for an unknown format. */
export function schemaOf(name: string, format: FieldFormat | undefined, initial: unknown): string | undefined {
  if (format !== undefined && !Object.hasOwn(KEYWORDS, format)) {
    throw new TypeError(`formats: expected decimal, time or text for ${name}, got ${String(format).slice(0, 64)}`)
  }
  const text = JSON.stringify({ format: format && KEYWORDS[format], default: isJson(initial) ? initial : undefined })
  return text === '{}' ? undefined : text
}

/** Whether two values of a field are equal. Decimals and times are compared by value. */
export function isEqual(format: FieldFormat | undefined, a: Value, b: Value): boolean {
  if (identity(a) === identity(b)) return true
  const key = format === 'decimal' ? decimalKey : format === 'time' ? timeKey : undefined
  const first = isScalar(a) && isScalar(b) ? key?.(String(a)) : undefined
  return first !== undefined && first === key?.(String(b))
}

function isScalar(value: Value): boolean {
  return ['string', 'number', 'bigint'].includes(typeof value)
}

function isJson(value: unknown): boolean {
  if (typeof value === 'number' || value instanceof Number) return Number.isFinite(Number(value))
  if (typeof value !== 'object') return typeof value === 'string' || typeof value === 'boolean'
  return value === null || (!(value instanceof Uint8Array) && Object.values(value).every(isJson))
}

/** Returns a decimal's sign, significant digits and exponent. */
function decimalKey(text: string): string | undefined {
  const match = DECIMAL.exec(text)
  if (!match) return undefined
  const [, sign, whole = '', fraction = '', exponent = '0'] = match
  const digits = (whole + fraction).replace(/^0+/, '')
  const significant = digits.slice(0, [...digits].findLastIndex((digit) => digit !== '0') + 1)
  return significant ? `${sign}${significant}e${Number(exponent) - fraction.length + digits.length}` : '0'
}

/** Returns a time's instant. The fraction is kept apart, because a `Date` has only milliseconds. */
function timeKey(text: string): string | undefined {
  const match = TIME.exec(text)
  if (!match) return undefined
  const [, day, time = '00:00', fraction = '.0', zone = 'Z'] = match
  const ms = Date.parse(`${day}T${time}${zone}`)
  return Number.isNaN(ms) ? undefined : `${ms} ${Number(fraction)}`
}

/**
 * Reduces a nested call's argument to what two attempts of one request have in common, as "Likeness" in sdks/wire.md
 * specifies. The result must never change, because another release may make the retry.
 */
import { inAscii } from './errors.js'
import { decodePayload } from './payloads.js'
import { isObject } from './releases.js'

type Payload = [typeUrl: string, payload: Uint8Array]

/** Dates, times of day, UUIDs, and the Unix times from 2001 to 2096 in any of the units. */
const VARYING =
  /\d{4}-\d\d-\d\d|\d\d:\d\d(:\d\d(\.\d+)?)?(Z|[+-]\d\d:\d\d)?|[0-9a-fA-F]{8}(-?[0-9a-fA-F]{4}){3}-?[0-9a-fA-F]{12}|\b[1-3]\d{9}(\d{3}){0,3}(\.\d+)?\b/g

/** ISO times, and the Unix times of `VARYING`. */
const INSTANT = /\d{4}-\d\d-\d\d[T ]\d\d:\d\d:\d\d(\.\d+)?([+-]\d\d:\d\d|Z)?|\b[1-3]\d{9}(\d{3}){0,3}(\.\d+)?\b/g

/** Returns an argument in the form that all SDKs share. The text is empty if it has no likeness. */
export function reduced([typeUrl, payload]: Payload): string {
  // Bytes have only one form.
  return !typeUrl || typeUrl.endsWith('JSONType') ? textOf(decodePayload(typeUrl, payload)) : ''
}

/** Like `reduced`, but masks all times and UUIDs. */
export function masked(argument: Payload): string {
  return reduced(argument).replace(VARYING, '*')
}

/**
 * Returns a reduced argument with its times masked. The text is empty if it has no clock reading: a time within a second
 * of the attempt. A number is masked only if it is one, because a barcode looks like a Unix time too.
 */
export function untimed(text: string, beganMs: number, nowMs: number): string {
  let hasReading = false
  const result = text.replace(INSTANT, (match) => {
    const isReading = instantsOf(match).some((ms) => beganMs - 1000 <= ms && ms <= nowMs + 1000)
    hasReading ||= isReading
    return isReading || match[4] === '-' ? '*' : match
  })
  return hasReading ? result : ''
}

/** Returns the Unix milliseconds that a match of `INSTANT` can stand for. Without a zone it is UTC or local time. */
function instantsOf(match: string): number[] {
  if (match[4] !== '-') return [Number(`${match.slice(0, 10)}.${match.slice(10).replace('.', '')}`) * 1000]
  const iso = match.replace(' ', 'T')
  return [Date.parse(iso), Date.parse(`${iso}Z`)]
}

function textOf(value: unknown): string {
  if (Array.isArray(value)) return `[${value.map(textOf).join(', ')}]`
  if (typeof value === 'string') return quoted(value)
  if (typeof value === 'number' || typeof value === 'bigint') return digits(value)
  if (!isObject(value)) return JSON.stringify(value ?? null)
  const keys = Object.keys(value).sort()
  return `{${keys.map((key) => `${quoted(key)}: ${textOf(value[key])}`).join(', ')}}`
}

function quoted(text: string): string {
  return inAscii(JSON.stringify(text))
}

/** Writes a whole number as an integer, and any other as Python does. */
function digits(value: number | bigint): string {
  if (typeof value === 'bigint' || Number.isInteger(value)) return BigInt(value).toString()
  return Math.abs(value) < 1e-4 ? value.toExponential().replace(/e-(\d)$/, 'e-0$1') : String(value)
}

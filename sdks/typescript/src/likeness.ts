/**
 * Reduces a nested call's argument to what two attempts of one request have in common, as "Likeness" in sdks/wire.md
 * specifies. The result must never change, because another release may make the retry.
 */
import { inAscii } from './errors.js'
import { decodePayload } from './payloads.js'
import { isObject } from './releases.js'

type Payload = [typeUrl: string, payload: Uint8Array]

const CLOCK = JSON.stringify('\0clock')
/** A program may round its reading to whole seconds. */
const ROUNDING_MS = 1_000
/** Seconds, milliseconds, microseconds and nanoseconds, for each millisecond. */
const UNITS = [1e-3, 1, 1e3, 1e6]

const TIME_TEXT = /^\d{4}-\d\d-\d\d[T ]\d\d:\d\d:\d\d(\.\d+)?(Z|[+-]\d\d:\d\d)?$/
/** Dates, times of day, UUIDs, and the Unix times from 2001 to 2096 in any of the units. */
const VARYING =
  /\d{4}-\d\d-\d\d|\d\d:\d\d(:\d\d(\.\d+)?)?(Z|[+-]\d\d:\d\d)?|[0-9a-fA-F]{8}(-?[0-9a-fA-F]{4}){3}-?[0-9a-fA-F]{12}|\b[1-3]\d{9}(\d{3}){0,3}(\.\d+)?\b/g

/** Returns an argument without the clock readings between two times. The text is empty if it has no likeness. */
export function reduced(argument: Payload, beganMs: number, nowMs: number): { text: string; hasClock: boolean } {
  const isWithin = (value: number, unit = 1) =>
    (beganMs - ROUNDING_MS) * unit <= value && value <= (nowMs + ROUNDING_MS) * unit
  let hasClock = false
  const text = textOf(argument, (value) => {
    const isReading =
      typeof value === 'number'
        ? UNITS.some((unit) => isWithin(value, unit))
        : timesOf(value).some((ms) => isWithin(ms))
    hasClock ||= isReading
    return isReading
  })
  return { text, hasClock }
}

/** Like `reduced`, but masks all times and UUIDs. */
export function masked(argument: Payload): string {
  return textOf(argument, () => false).replace(VARYING, '*')
}

function textOf([typeUrl, payload]: Payload, isReading: (value: number | string) => boolean): string {
  const write = (value: unknown): string => {
    if (Array.isArray(value)) return `[${value.map(write).join(', ')}]`
    if (typeof value === 'string') return isReading(value) ? CLOCK : quoted(value)
    if (typeof value === 'number' || typeof value === 'bigint') return isReading(Number(value)) ? CLOCK : digits(value)
    if (!isObject(value)) return JSON.stringify(value ?? null)
    const keys = Object.keys(value).sort()
    return `{${keys.map((key) => `${quoted(key)}: ${write(value[key])}`).join(', ')}}`
  }
  // Bytes have only one form.
  return !typeUrl || typeUrl.endsWith('JSONType') ? write(decodePayload(typeUrl, payload)) : ''
}

function quoted(text: string): string {
  return inAscii(JSON.stringify(text))
}

/** Writes a whole number as an integer, and any other as Python does. */
function digits(value: number | bigint): string {
  if (typeof value === 'bigint' || Number.isInteger(value)) return BigInt(value).toString()
  return Math.abs(value) < 1e-4 ? value.toExponential().replace(/e-(\d)$/, 'e-0$1') : String(value)
}

/** Returns the times that a text may stand for. Without a zone, it is either local time or UTC. */
function timesOf(text: string): number[] {
  if (!TIME_TEXT.test(text)) return []
  const iso = text.replace(' ', 'T')
  return [Date.parse(iso), Date.parse(`${iso}Z`)]
}

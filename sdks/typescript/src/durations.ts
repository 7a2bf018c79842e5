/** Converts durations, which callers give in seconds. */
import { notApplied } from './errors.js'

/** Converts seconds to milliseconds. Throws a MeshError if the value is not a number. */
export function milliseconds(name: string, seconds: number): number {
  if (typeof seconds === 'number' && !Number.isNaN(seconds)) return seconds * 1_000
  throw notApplied('invalid_request', `${name}: expected a number of seconds, got ${String(seconds)}`)
}

/** Converts the option `expires` to whole milliseconds. Throws a RangeError unless it is a positive number. */
export function expiresMs(seconds: number): number {
  if (Number.isFinite(seconds) && seconds > 0) return Math.ceil(seconds * 1_000)
  throw new RangeError(`expires: expected a number of seconds above 0, got ${String(seconds)}`)
}

/** The longest timer, 24 days. Node.js fires a longer timer immediately. */
export const TIMER_MS_MAX = 2 ** 31 - 1

/** Rate limits of jobs, and a handler's request for a retry at its own time. */

import { Refused } from './errors.js'

const RATE = /^ *[1-9][0-9]{0,8} *\/ *([1-9][0-9]{0,2})? *(s|m|h|d|(sec|second|min|minute|hour|day)s?) *$/

/** Throws a RangeError for a malformed rate. */
export function checkRates(rates: Record<string, string>): void {
  for (const [action, rate] of Object.entries(rates)) {
    if (!RATE.test(rate)) {
      const expected = "a rate such as '5/s', '100/m', '1000/h' or '1/10s'"
      throw new RangeError(`rate of ${action}: expected ${expected}, got ${JSON.stringify(rate)}`)
    }
  }
}

/**
 * Thrown by the handler of a job, a durable call or a durable message, to run again after a delay of at least 0.1 s.
 * The retry uses no attempt, and needs no retry policy. If the delays of a task would add up to more than a day, it
 * becomes a dead letter instead. A caller that waits for the result gets a `Refused`.
 */
export class RetryAfter extends Refused {
  /** @param delay Seconds, or the value of a `Retry-After` header, which may be a date. */
  constructor(delay: number | string) {
    const delayMs = millisecondsOf(delay)
    super('crdtmesh.retry_after', `the handler asked for a retry after ${delayMs / 1_000} s`, { delay_ms: delayMs })
  }
}

function millisecondsOf(delay: number | string): number {
  const isDate = typeof delay === 'string' && delay.includes(':')
  const delayMs = isDate ? Date.parse(delay) - Date.now() : Math.round(Number(delay) * 1_000)
  if (delay === null || delay === '' || !Number.isFinite(delayMs)) {
    throw new RangeError(`RetryAfter: expected seconds or an HTTP date, got '${delay}'`)
  }
  return Math.max(0, delayMs)
}

/** Logs what handlers throw. Callers can make a handler fail at any rate, so the rate is limited. */
import { MeshError, Refused } from './errors.js'
import { describe, type LogFields, log, stackOf } from './logging.js'
import { Unreadable } from './releases.js'
import { StatusError } from './status-error.js'
import type { Turn } from './turn.js'

const PERIOD_MS = 1_000
const FRAMES = /^ +at .*/gm

/** Fails a turn that was cancelled or has expired in the queue. */
export class NotStarted extends Error {}

/** The actions and stack frames of the errors that were logged in this period. */
const logged = new Set<string>()
let periodEndsAt = 0

/**
 * Logs a turn's error once a period for each action and stack, so that a frequent error does not hide a rare one.
 * Refusals, statuses, cancellations and unreadable data are no faults of the handler, and only its caller gets them.
 */
export function logFailure(turn: Turn, reason: unknown): void {
  if (reason instanceof Refused || reason instanceof Unreadable || reason instanceof NotStarted) return
  if (reason instanceof StatusError) return
  if (isCancellation(reason) && turn.signal.aborted) return
  if (performance.now() >= periodEndsAt) {
    periodEndsAt = performance.now() + PERIOD_MS
    logged.clear()
  }
  const fields: LogFields = { ...turn.logFields, err: reason }
  const key = [fields.system, fields.actor, fields.action, stackOf(reason).match(FRAMES)].join('\n')
  if (logged.has(key)) return
  logged.add(key)
  log('error', 'a turn failed', fields)
}

function isCancellation(reason: unknown): boolean {
  if (reason instanceof MeshError) return reason.code === 'cancelled'
  return describe(reason).startsWith('AbortError')
}

/** The retry policies of actions. */

import { InsufficientRights, RightsUnreachable } from './errors.js'

const ATTEMPTS_MAX = 1_000_000
const BACKOFF_S_MAX = 30 * 24 * 3_600
const MAX_BACKOFF_S_DEFAULT = 300

/**
 * How an action is retried when it throws as a job, a durable call or a subscriber. The pause doubles after each failed
 * attempt, and is shortened by up to a quarter. After the last attempt the task becomes a dead letter. `Refused` is not retried.
 */
export interface Retry {
  /** The most attempts, including the first. */
  attempts: number
  /** The first pause, in seconds; 1 if left out. */
  backoff?: number
  /** The longest pause, in seconds; if left out, five minutes or `backoff`, whichever is longer. */
  maxBackoff?: number
  /**
   * Whether an error is worth retrying; all errors are if left out. If it accepts `RightsUnreachable` but not every
   * `InsufficientRights`, a sale whose stock is at an absent node is retried too, with its whole handler. The node makes
   * that decision, so a `BoundedCounter`'s errors are passed to this function when the host registers.
   */
  on?: (error: unknown) => boolean
  /**
   * If true, the attempt after an error applies each `turn.call` again, which suits a job that undoes its calls before
   * it throws. After a crash they are still deduplicated. If left out, a skipped write causes a warning.
   */
  repeatCalls?: boolean
}

/** Returns the value of the tag `crdtmesh.retry`. Throws a RangeError for a policy that is out of range. */
export function retryTag(policies: Record<string, Retry>): string {
  const declared = Object.entries(policies).map(([action, policy]) => {
    const { attempts, backoff = 1, maxBackoff = Math.max(backoff, MAX_BACKOFF_S_DEFAULT) } = policy
    if (!(Number.isInteger(attempts) && attempts >= 1 && attempts <= ATTEMPTS_MAX)) {
      throw new RangeError(`retry of ${action}: expected 1 to ${ATTEMPTS_MAX} attempts, got ${attempts}`)
    }
    if (!(backoff >= 0 && maxBackoff >= backoff && maxBackoff <= BACKOFF_S_MAX)) {
      throw new RangeError(
        `retry of ${action}: expected 0 <= backoff <= maxBackoff <= ${BACKOFF_S_MAX} s, got ${backoff} and ${maxBackoff}`,
      )
    }
    return [action, [attempts, Math.round(backoff * 1_000), Math.round(maxBackoff * 1_000)]]
  })
  return JSON.stringify(Object.fromEntries(declared))
}

/** Whether a policy excludes an error from retries. If its `on` throws, the error is retried. */
export function isExcluded(policy: Retry | undefined, error: unknown): boolean {
  try {
    return policy?.on !== undefined && !policy.on(error)
  } catch {
    return false
  }
}

/** Returns the tag that names the actions with `repeatCalls`, which the node needs for their pipes and forwards. */
export function repeatCallsTags(policies: Record<string, Retry>): Record<string, string> {
  const actions = Object.keys(policies).filter((action) => policies[action]?.repeatCalls)
  return actions.length > 0 ? { 'crdtmesh.repeat-calls': JSON.stringify(actions) } : {}
}

/** Returns the tag that names the actions whose `on` asks for `RightsUnreachable` itself. */
export function retryUnreachableTags(policies: Record<string, Retry>): Record<string, string> {
  const actions = Object.keys(policies).filter((action) => namesUnreachable(policies[action]))
  return actions.length > 0 ? { 'crdtmesh.retry-unreachable': JSON.stringify(actions) } : {}
}

function namesUnreachable(policy: Retry | undefined): boolean {
  const reported = { code: 'invalid_operation', outcome: 'not_applied' } as const
  const unreachable = new RightsUnreachable('insufficient_rights', '', { cause: 'unreachable' }, reported)
  const other = new InsufficientRights('insufficient_rights', '', {}, reported)
  return !isExcluded(policy, unreachable) && isExcluded(policy, other)
}

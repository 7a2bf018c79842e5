/** The option `concurrent`, which lets the calls of a stateless actor overlap. */

import type { ActorOptions, Declaration } from './declaration.js'

const CONCURRENT_DEFAULT = 256
const CONCURRENT_MAX = 4_096

/** Returns how many calls one host may run at once; 0 if the actor is not concurrent. */
export function concurrencyOf({ concurrent = false }: ActorOptions): number {
  if (typeof concurrent === 'boolean') return concurrent ? CONCURRENT_DEFAULT : 0
  if (Number.isInteger(concurrent) && concurrent >= 1 && concurrent <= CONCURRENT_MAX) return concurrent
  throw new RangeError(`concurrent: expected true, false or 1 to ${CONCURRENT_MAX} calls, got ${concurrent}`)
}

/** Whether a call of an action runs beside the actor's other calls. */
export function overlaps(hosted: Declaration | undefined, action: string): boolean {
  return Boolean(hosted?.options.concurrent) && !hosted?.options.inOrder?.includes(action)
}

/** Warnings about the init action, which the node runs by itself at each activation of an actor. */
import type { Declaration } from './declaration.js'
import { warnOnce } from './warnings.js'

/** Spawn's names for the init action. The first that an actor declares applies. */
const INIT_ACTIONS = ['init', 'Init', 'setup', 'Setup']

/** Returns the action that the node runs at each activation, if there is one. */
export function initActionOf({ handlers }: Declaration): string | undefined {
  return INIT_ACTIONS.find((action) => Object.hasOwn(handlers, action))
}

/** Warns if an action is the init action although its author may not know that. */
export function warnOfInitName(system: string, actor: Declaration): void {
  const action = initActionOf(actor)
  if (action === undefined || action === 'init') return
  warnOnce(
    `actor ${system}/${actor.name}: the action ${action} runs by itself at every activation, also after the actor ` +
      'was idle; name it init if that is intended, and otherwise rename it',
  )
}

/** Warns if an action that has changed a CRDT state is the init action. */
export function warnOfInitWrite(system: string, actor: Declaration, action: string): void {
  if (!INIT_ACTIONS.includes(action) || action !== initActionOf(actor)) return
  warnOnce(
    `actor ${system}/${actor.name}: the action ${action} changes a CRDT state, but every node runs it at every ` +
      'activation; read with a default, or seed the data with one call',
  )
}

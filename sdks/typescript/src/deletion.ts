/** Checks that an action may call `turn.delete()`. The node has the same rules. */
import type { Declaration } from './declaration.js'
import { type ActorName, fullName } from './handles.js'
import { initActionOf } from './init-action.js'
import { Opaque } from './opaque.js'

/** Throws a `TypeError` if this action of this actor cannot delete it. */
export function checkDeletion(actor: ActorName, hosted: Declaration, action: string): void {
  const cause = whyNotDeletable(actor, hosted, action)
  if (cause) throw new TypeError(`turn.delete: actor ${fullName(actor)} cannot delete itself, because ${cause}`)
}

function whyNotDeletable(actor: ActorName, hosted: Declaration, action: string): string | undefined {
  if (!actor.parent) return 'it is not an instance of a template'
  if (!(new hosted.State() instanceof Opaque)) return 'it has no single-writer state, as from opaque()'
  if (hosted.options.write === 'local') return 'it writes its state without a majority'
  return action === initActionOf(hosted) ? `${action} is its init action` : undefined
}

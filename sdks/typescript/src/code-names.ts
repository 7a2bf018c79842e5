/**
 * Tells which fields a release knows where neither a schema nor the initial state declares them.
 *
 * Types are erased, but a handler that sets a field has the field's name in its source. A host therefore stores which
 * of a state's keys its code names. A key that another release names, and this one does not, is an unknown field. A
 * program never finds such a key in a state that only it has written, so it can drop its own keys in any way.
 */
import type { Hosted } from './actors.js'

const WORD = /[\p{ID_Start}$_][\p{ID_Continue}$]*/gu
const cache = new WeakMap<Hosted, ReadonlySet<string>>()

export const NO_NAMES: ReadonlySet<string> = new Set()

/** Returns the words in the source of an actor's handlers. The functions that they call are not visible. */
export function codeNamesOf(actor: Hosted | undefined): ReadonlySet<string> {
  if (!actor) return NO_NAMES
  let names = cache.get(actor)
  if (!names) {
    names = new Set(Object.values(actor.handlers).join('\n').match(WORD))
    cache.set(actor, names)
  }
  return names
}

/** Returns the keys of the objects in a value, at any depth, that pass a test. */
export function keysIn(value: unknown, isWanted: (key: string) => boolean, found = new Set<string>()): Set<string> {
  if (Array.isArray(value)) {
    for (const item of value) keysIn(item, isWanted, found)
  } else if (typeof value === 'object' && value !== null) {
    for (const key of Object.keys(value)) {
      if (isWanted(key)) found.add(key)
      keysIn((value as Record<string, unknown>)[key], isWanted, found)
    }
  }
  return found
}

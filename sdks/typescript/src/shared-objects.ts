/** Detects shared objects in the states that `OwnedObjects` must leave as they are. */

export const SHARED_WARNING =
  'an object has two places in actor states, so an edit changes both; set isolateState or use structuredClone, ' +
  'because the host copies nothing while a stream is open, or within an object that has getters'

/** For each object, the actor in whose state it was last found. */
const holders = new WeakMap<object, string>()

/** Whether a mutable object has two places in `roots`, or was found earlier in the state of another `holder`. */
export function hasSharedObject(holder: string, roots: unknown[]): boolean {
  const seen = new Set<object>()
  const isShared = (value: unknown): boolean => {
    if (typeof value !== 'object' || value === null) return false
    if (seen.has(value) || (holders.get(value) ?? holder) !== holder) return true
    if (!Object.isFrozen(value)) {
      seen.add(value)
      holders.set(value, holder)
    }
    if (value instanceof Uint8Array) return false
    if (Array.isArray(value)) return value.some(isShared)
    // The result of a getter is not a second place.
    return Object.keys(value).some((key) => isShared(Object.getOwnPropertyDescriptor(value, key)?.value))
  }
  return roots.some(isShared)
}

/** Refuses the values that `JSON.stringify` would change without an error. */

const GETTER_REMEDY = 'it would be stored as a constant, so compute the value in a function'

/** The getters with which the host itself records the reads of a state's fields. */
export const trackingGetters = new WeakSet<object>()

/**
 * Throws a TypeError if JSON would lose a part of a value. The value must not contain itself.
 *
 * An argument or result may have class instances and objects with `toJSON`, such as dates, because its receiver expects
 * JSON. A state may not: the same handlers would find plain data in their place in the next turn. Likewise, a
 * getter would become a constant.
 */
export function checkFaithful(value: unknown, role: 'state' | 'payload'): void {
  const loss = firstLoss(value, role === 'state')
  if (!loss) return
  const place = `${role === 'state' ? 'state.value' : 'value'}${loss.path}`
  const remedy = loss.kind === 'getter' ? GETTER_REMEDY : 'use plain objects, arrays, strings and finite numbers'
  throw new TypeError(`${place}: JSON cannot carry this ${loss.kind}; ${remedy}`)
}

function firstLoss(value: unknown, isState: boolean): { path: string; kind: string } | undefined {
  const kind = lossyKind(value, isState)
  if (kind) return { path: '', kind }
  if (typeof value !== 'object' || value === null || hasToJSON(value)) return undefined
  for (const key of Array.isArray(value) ? value.keys() : Object.keys(value)) {
    if (isState && typeof key === 'string' && hasGetter(value, key)) return { path: `.${key}`, kind: 'getter' }
    const part = (value as Record<string, unknown>)[key]
    if (typeof part === 'string' || Number.isFinite(part)) continue
    const loss = firstLoss(part, isState)
    if (loss) return { ...loss, path: `.${key}${loss.path}` }
  }
  return undefined
}

function hasGetter(value: object, key: string): boolean {
  const get = Object.getOwnPropertyDescriptor(value, key)?.get
  return get !== undefined && !trackingGetters.has(get)
}

/** Returns a copy of the plain data in an initial or migrated state, which may be made of the program's constants. */
export function ownCopy<T>(value: T): T {
  if (typeof value !== 'object' || value === null) return value
  if (value instanceof Uint8Array) return Uint8Array.prototype.slice.call(value) as T // a Buffer's `slice` does not copy
  if (Array.isArray(value)) return value.map(ownCopy) as T
  if (value instanceof Number || lossyKind(value, true)) return value // `checkFaithful` judges it after the turn
  const getter = Object.keys(value).find((key) => hasGetter(value, key))
  if (getter !== undefined) throw new TypeError(`the state has the getter ${getter}; ${GETTER_REMEDY}`)
  const copy = Object.fromEntries(Object.entries(value).map(([key, item]) => [key, ownCopy(item)]))
  return Object.setPrototypeOf(copy, Object.getPrototypeOf(value))
}

/** Returns what a value is if JSON would change it, apart from its contents, and otherwise "". */
function lossyKind(value: unknown, isState: boolean): string {
  if (isState && value instanceof Number) return lossyKind(Number(value), isState) // a Float, or its structured clone
  if (typeof value === 'number') return Number.isFinite(value) ? '' : `${value}`
  if (typeof value === 'function' || typeof value === 'symbol') return isState ? typeof value : ''
  if (typeof value !== 'object' || value === null || Array.isArray(value)) return ''
  const prototype = Object.getPrototypeOf(value)
  if (prototype === null || Object.getPrototypeOf(prototype) === null) return ''
  const isLossy = isState ? hasMethods(prototype) : !hasToJSON(value) && hasHiddenContent(value)
  if (!isLossy) return ''
  return 'next' in value && Symbol.iterator in value ? 'iterator' : value.constructor?.name || 'object'
}

function hasHiddenContent(value: object): boolean {
  if (ArrayBuffer.isView(value)) return true
  if ([Map, Set, RegExp, Promise, ArrayBuffer, Blob].some((kind) => value instanceof kind)) return true
  // Such as `map.values()` or `Headers`, which would become `{}`.
  return (Symbol.iterator in value || Symbol.asyncIterator in value) && !Object.keys(value).length
}

function hasMethods(prototype: object): boolean {
  const base = Object.getPrototypeOf(prototype)
  return base !== null && (Reflect.ownKeys(prototype).some((name) => name !== 'constructor') || hasMethods(base))
}

function hasToJSON(value: object): boolean {
  return 'toJSON' in value && typeof value.toJSON === 'function'
}

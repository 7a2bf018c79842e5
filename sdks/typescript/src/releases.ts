/**
 * Lets releases of an application share a state: added fields, and migrations.
 *
 * Types are erased, so the fields that a release declares are those of its initial state. Their names are stored with
 * the state. That tells a field that another release added from a map's entry or an optional field, which a handler may
 * remove on purpose.
 */

/** A state or argument that this release cannot read. Queued work waits for a release that can. */
export class Unreadable extends Error {}

/** Converts a stored state to its next form. */
// biome-ignore lint/suspicious/noExplicitAny: the stored form has no type in this release
export type Upcaster = (stored: any) => unknown

/** Field names, each with the names of its own fields. */
export interface Fields {
  [name: string]: Fields
}

export type JsonObject = Record<string, unknown>

export function isObject(value: unknown): value is JsonObject {
  return typeof value === 'object' && value !== null && !Array.isArray(value)
}

export function own<T>(object: Record<string, T>, name: string): T | undefined {
  return Object.hasOwn(object, name) ? object[name] : undefined
}

/** Returns the names of the fields that any of these values has. */
export function fieldsOf(...values: unknown[]): Fields {
  const objects = values.filter(isObject)
  const names = [...new Set(objects.flatMap(Object.keys))]
  return Object.fromEntries(names.map((name) => [name, fieldsOf(...objects.map((each) => own(each, name)))]))
}

/**
 * Gives a stored state the fields of the initial state that its writers did not declare.
 *
 * stored data: SDK 0.2.0 recorded no names. Nothing is added then, because a handler may have removed the field.
 */
export function addDefaults(stored: unknown, initial: unknown, declared: Fields | undefined): void {
  if (!declared || !isObject(stored) || !isObject(initial)) return
  for (const [name, value] of Object.entries(initial)) {
    if (Object.hasOwn(stored, name)) {
      addDefaults(stored[name], value, own(declared, name) ?? {})
    } else if (!Object.hasOwn(declared, name)) {
      stored[name] = structuredClone(value)
    }
  }
}

/** Returns the number of upcasters that a state with this type URL has passed. */
export function stateVersion(typeUrl: string): number {
  if (/\.state\.crdtmesh\/.*\//.test(typeUrl)) throw new Error('a Python release has migrated classes within the state')
  return Number(/^v(\d{1,9})\.state\.crdtmesh\//.exec(typeUrl)?.[1] ?? 0)
}

export function versionedUrl(typeUrl: string, version: number): string {
  return version ? `v${version}.state.crdtmesh/${typeUrl.split('/').at(-1)}` : typeUrl
}

/** Returns a stored state after the upcasters that it has not passed yet. */
export function migrated(stored: unknown, version: number, upcasters: readonly Upcaster[]): unknown {
  if (version > upcasters.length) {
    throw new Error(
      `a later release has migrated the state to version ${version}, and this one has version ${upcasters.length}`,
    )
  }
  let value = stored
  for (const upcast of upcasters.slice(version)) {
    try {
      value = upcast(value)
    } catch (cause) {
      throw new Error(`the upcaster threw ${cause}`, { cause })
    }
    if (value === undefined || value instanceof Promise) throw new Error('the upcaster did not return the new state')
  }
  return value
}

/** Remembers the fields that queued work was read without, as "Ignored fields" in sdks/wire.md specifies. */
import { isDeepStrictEqual } from 'node:util'
import { decodePayload, encodePayload } from './payloads.js'
import { isObject, type JsonObject } from './releases.js'

type Payload = [typeUrl: string, payload: Uint8Array]

/** An object of an argument, and the fields that were removed from it. */
export interface Dropped {
  /** The keys and indexes that lead to the object. */
  path: (string | number)[]
  read: JsonObject
  fields: JsonObject
}

const droppedByTurn = new WeakMap<object, Dropped[]>()

export function recordDropped(turn: object, dropped: Dropped[]): void {
  if (dropped.length) droppedByTurn.set(turn, structuredClone(dropped)) // the handler may edit its argument
}

/** Returns the sorted paths of the fields that a turn's argument was read without. */
export function droppedPaths(turn: object): string[] {
  const dropped = droppedByTurn.get(turn) ?? []
  return dropped
    .flatMap(({ path, fields }) => Object.keys(fields).map((name) => JSON.stringify([...path, name])))
    .sort()
}

/**
 * Returns an encoded argument with the dropped fields, to derive the id of a nested call or a job from it. An earlier
 * attempt may have made the request on the other release. A validator returns copies, so objects are found by content.
 */
export function putBack(turn: object, encoded: Payload): Payload {
  const dropped = droppedByTurn.get(turn)
  if (!dropped || !encoded[0].endsWith('JSONType')) return encoded
  const restored = (json: unknown): unknown => {
    if (Array.isArray(json)) return json.map(restored)
    if (!isObject(json)) return json
    const own = Object.fromEntries(Object.entries(json).map(([key, part]) => [key, restored(part)]))
    return { ...own, ...dropped.find(({ read }) => isDeepStrictEqual(read, json))?.fields }
  }
  const json = decodePayload(...encoded)
  const whole = restored(json)
  return isDeepStrictEqual(whole, json) ? encoded : encodePayload(whole)
}

/** Opaque states, which nodes store as uninterpreted JSON. */
import { isDeepStrictEqual } from 'node:util'
import { create } from '@bufbuild/protobuf'
import { type Any, AnySchema } from '@bufbuild/protobuf/wkt'
import { checkFaithful } from './faithful.js'
import { addSchemaDefaults, unknownItemFields } from './items.js'
import { decodeDeclared, decodePayload, encodeDeclared, encodePayload, roundedInteger } from './payloads.js'
import {
  addDefaults,
  type Fields,
  fieldsOf,
  isObject,
  migrated,
  stateVersion,
  Unreadable,
  type Upcaster,
  unknownFields,
  versionedUrl,
} from './releases.js'
import { type ActorState, ActorStateSchema } from './wire/spawn/actors/actor_pb.js'

/**
 * A state of your own type. The actor runs on one node at a time. A handler changes `value` and `tags` in place or
 * assigns new values. `value` must round-trip through JSON: a turn that leaves a `Map`, a `Date` or the like fails.
 */
export abstract class Opaque<T> {
  value!: T
  /** Strings that are stored with the state. */
  tags!: Record<string, string>

  #kept: ActorState | undefined
  #next: ActorState | undefined // the turn's new state, until it is committed
  #text = ''
  #tags = ''
  #isLoaded = false
  #declared: Uint8Array = new Uint8Array() // the encoded names of the fields that this and earlier writers declare
  #restore: ((value: unknown) => unknown) | undefined // puts back the fields that only other releases declare
  #rounded: string | undefined // a stored integer that a `number` cannot hold

  protected readonly upcasters: readonly Upcaster[] = []
  protected readonly schema: object | undefined = undefined

  protected abstract initial(): T

  load(state: ActorState): void {
    this.#kept = state
    this.#isLoaded = false
  }

  /** Makes `value` and `tags` ready for a turn. */
  begin(): void {
    if (this.#isLoaded) return
    const held = this.#kept?.state
    const initial = this.initial()
    const ours = fieldsOf(initial)
    this.value = initial
    this.#rounded = undefined
    const all = held?.typeUrl ? fieldsOf(ours, this.#read(held, initial)) : ours
    this.#declared = encodeDeclared(all)
    const restoreFields = unknownFields(this.value, ours, all)
    const restoreItems = this.schema && unknownItemFields(this.value, this.schema)
    this.#restore =
      restoreFields && restoreItems ? (value) => restoreFields(restoreItems(value)) : (restoreFields ?? restoreItems)
    this.tags = { ...this.#kept?.tags }
    this.commit()
  }

  /** Reads a stored state into `value`. Returns the fields that its writers declare, if they are known. */
  #read({ typeUrl, value }: Any, initial: T): Fields | undefined {
    const version = stateVersion(typeUrl)
    this.value = migrated(decodePayload(typeUrl, value), version, this.upcasters) as T
    this.#rounded = roundedInteger(typeUrl, value)
    const recorded = decodeDeclared(value)
    const declared = recorded === undefined ? undefined : fieldsOf(recorded)
    addDefaults(this.value, initial, declared)
    addSchemaDefaults(this.value, this.schema)
    return version === this.upcasters.length ? declared : undefined
  }

  /** Returns the state and tags to send to the node, or `undefined` if the turn changed neither. */
  left(): ActorState | undefined {
    const isSame = JSON.stringify(this.value) === this.#text
    try {
      if (!(this.value instanceof Uint8Array)) checkFaithful(this.value, 'state')
    } catch (reason) {
      // An initial state is not stored, so it may have a placeholder such as `Infinity` until its first change.
      if (!isSame || this.#kept?.state?.typeUrl || !this.#equalsInitial()) throw reason
    }
    if (isSame && JSON.stringify(this.tags) === this.#tags) return undefined
    const state = create(ActorStateSchema, { tags: { ...this.tags } }) // the next turn may change `tags` in place
    if (!isSame) state.state = this.#encode()
    this.#next = create(ActorStateSchema, { ...this.#kept, ...state })
    return state
  }

  /** Compares with a clone, which no class instance equals, because an instance may hide a change in private fields. */
  #equalsInitial(): boolean {
    try {
      return isDeepStrictEqual(this.value, structuredClone(this.initial()))
    } catch {
      return false // a function cannot be cloned
    }
  }

  #encode(): Any {
    if (this.#rounded) {
      throw new Unreadable(`the state has the integer ${this.#rounded}, which this host would round; store it as text`)
    }
    const [typeUrl, payload] = encodePayload(this.#restore ? this.#restore(this.value) : this.value)
    if (!typeUrl) throw new TypeError('the handler left no state: `value` is undefined')
    const value = this.value instanceof Uint8Array ? payload : Buffer.concat([payload, this.#declared])
    return create(AnySchema, { typeUrl: versionedUrl(typeUrl, this.upcasters.length), value })
  }

  commit(): void {
    this.#isLoaded = !(this.#next && this.#restore) // `value` may lack fields that were put back
    this.#kept = this.#next ?? this.#kept
    this.#next = undefined
    this.#text = JSON.stringify(this.value)
    this.#tags = JSON.stringify(this.tags)
  }

  rollBack(): void {
    this.#next = undefined
    this.#isLoaded = false
  }

  toJSON(): T {
    return this.value
  }
}

export interface OpaqueOptions {
  /**
   * The migrations of the state, oldest first. When the actor is activated, its state goes through those that it has
   * not passed yet. The result is stored with the next change, and hosts with fewer migrations then refuse it. Append a
   * function for each migration, and never remove one. If one throws, the turn fails and the state is unchanged.
   */
  upcast?: Upcaster | readonly Upcaster[]
  /**
   * JSON Schema of the state, which declares the `properties` of the items of lists (`items`) and maps
   * (`additionalProperties`). A rebuilt item keeps its stored fields that are not listed, and a missing field gets its
   * `default` when the state is loaded. Other keywords are ignored, and the state is not validated.
   */
  schema?: object
}

/**
 * Makes the state of an actor your own type: `actor('cart', opaque((): Cart => ({ items: {} })), ...)`. A field that is
 * added to the initial state is also added to stored states.
 */
export function opaque<T>(initial: () => T, { upcast = [], schema }: OpaqueOptions = {}): new () => Opaque<T> {
  const upcasters = [upcast].flat()
  if (!upcasters.every((each) => typeof each === 'function')) {
    throw new TypeError('upcast: expected a function or a list of functions')
  }
  if (schema !== undefined && !isObject(schema)) throw new TypeError('schema: expected a JSON Schema object')
  return class extends Opaque<T> {
    protected override readonly upcasters = upcasters
    protected override readonly schema = schema

    protected initial(): T {
      return initial()
    }
  }
}

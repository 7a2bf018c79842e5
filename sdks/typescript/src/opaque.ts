/** Opaque states, which nodes store as uninterpreted JSON. */
import { create } from '@bufbuild/protobuf'
import { AnySchema } from '@bufbuild/protobuf/wkt'
import { decodePayload, encodePayload } from './payloads.js'
import { type ActorState, ActorStateSchema } from './wire/spawn/actors/actor_pb.js'

/**
 * A state of your own type. The actor runs on one node at a time. A handler changes `value` and `tags` in place or
 * assigns new values. `value` must round-trip through JSON.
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

  protected abstract initial(): T

  load(state: ActorState): void {
    this.#kept = state
    this.#isLoaded = false
  }

  /** Makes `value` and `tags` ready for a turn. */
  begin(): void {
    if (this.#isLoaded) return
    const held = this.#kept?.state
    this.value = held?.typeUrl ? (decodePayload(held.typeUrl, held.value) as T) : this.initial()
    this.tags = { ...this.#kept?.tags }
    this.commit()
  }

  /** Returns the state and tags to send to the node, or `undefined` if the turn changed neither. */
  left(): ActorState | undefined {
    const isSame = JSON.stringify(this.value) === this.#text
    if (isSame && JSON.stringify(this.tags) === this.#tags) return undefined
    const state = create(ActorStateSchema, { tags: { ...this.tags } }) // the next turn may change `tags` in place
    if (!isSame) {
      const [typeUrl, value] = encodePayload(this.value)
      if (!typeUrl) throw new TypeError('the handler left no state: `value` is undefined')
      state.state = create(AnySchema, { typeUrl, value })
    }
    this.#next = create(ActorStateSchema, { ...this.#kept, ...state })
    return state
  }

  commit(): void {
    this.#kept = this.#next ?? this.#kept
    this.#next = undefined
    this.#text = JSON.stringify(this.value)
    this.#tags = JSON.stringify(this.tags)
    this.#isLoaded = true
  }

  rollBack(): void {
    this.#next = undefined
    this.#isLoaded = false
  }

  toJSON(): T {
    return this.value
  }
}

/** Makes the state of an actor your own type: `actor('cart', opaque((): Cart => ({ items: {} })), ...)`. */
export function opaque<T>(initial: () => T): new () => Opaque<T> {
  return class extends Opaque<T> {
    protected initial(): T {
      return initial()
    }
  }
}

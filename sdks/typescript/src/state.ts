/** Replicated state by key, without an actor. */

import {
  create,
  type DescMessage,
  type DescMethodUnary,
  type MessageInitShape,
  type MessageShape,
} from '@bufbuild/protobuf'
import type { Connection } from './connection.js'
import { milliseconds } from './durations.js'
import { MeshError, notApplied } from './errors.js'
import type { Session } from './session.js'
import { stateIn } from './stored-state.js'
import type { Transport } from './transport.js'
import { fromData, identity, isUnchanged, readerValue, toData, type Value, withKeyOrder } from './values.js'
import { watch } from './watch.js'
import { State, StateKeySchema, type SwapResponseSchema } from './wire/crdtmesh/v1/state_pb.js'
import { type Data, Level } from './wire/crdtmesh/v1/values_pb.js'

/** An operation and its arguments, such as `['add', 'milk']`. docs/reference/types.md lists them for each type. */
export type Operation = readonly [name: string, ...values: Value[]]

/** Like `Operation`, but a value may also have the type of an interface. */
type RecordOperation = readonly [name: string, ...values: (Value | object)[]]

/** The name of a data type. Other strings are allowed too, because newer nodes may have more types. */
export type TypeName =
  | 'BoundedCounter'
  | 'DWFlag'
  | 'EWFlag'
  | 'ExactCounter'
  | 'FWWRegister'
  | 'GCounter'
  | 'GSet'
  | 'JsonDocument'
  | 'LWWMap'
  | 'LWWRegister'
  | 'MVRegister'
  | 'MaxRegister'
  | 'MinRegister'
  | 'ORMap'
  | 'ORMultiMap'
  | 'ORSet'
  | 'PNCounter'
  | 'PNCounterMap'
  | 'RWMap'
  | 'RWSet'
  | 'Row'
  | 'Text'
  | 'TwoPhaseSet'
  | 'UWMap'
  | 'Vote'
  | 'YDocument'
  | (string & {})

export interface StateOptions {
  /** Needed for updates, and for reads at `majority`. */
  type?: TypeName
  /** Read from a majority of the nodes, or wait until a majority has the update on disk. */
  level?: 'majority'
  session?: Session
  /** In seconds. */
  timeout?: number
  signal?: AbortSignal
}

export interface UpdateOptions extends StateOptions {
  /** An idempotency key. A retry at the same node within ten minutes is not applied again. */
  operationId?: string
  /** The time to live in seconds, which never shortens a later expiry. 0 removes the expiry. */
  ttl?: number
}

export interface SwapOptions extends Omit<UpdateOptions, 'type' | 'level'> {
  /** An idempotency key. A retry at any node within ten minutes is not applied again. */
  operationId?: string
}

/** The result of a write to a linearizable register. */
export interface Swapped {
  /** False if the current value was not the expected value. */
  readonly applied: boolean
  /** The current value; null for none. */
  readonly value: Value
  /** The value before the write; null if there was none, and in the result of a deduplicated retry. */
  readonly previous: Value
  /** The version of the current value. It grows with each write, even across deletion. */
  readonly version: number
}

export class StateEntry {
  constructor(
    readonly mesh: Transport,
    readonly system: string,
    readonly key: string,
    private readonly at?: Connection,
  ) {}

  /** The same entry at the next address, over a connection of its own. */
  elsewhere(): StateEntry {
    return new StateEntry(this.mesh, this.system, this.key, this.mesh.after(this.at))
  }

  /** The state of an instance of a template. */
  of(template: string): StateEntry {
    return new StateEntry(this.mesh, this.system, `${template}\u001f${this.key}`)
  }

  /** Resolves to the entry's value, or `undefined` if it does not exist. For a single-writer state, use `getAs`. */
  get(options: StateOptions = {}): Promise<Value | undefined> {
    return this.#read([], options)
  }

  /** Reads one key of a map or a JSON document without fetching the others. Resolves to `undefined` if it is absent. */
  async lookup(key: string, options: StateOptions = {}): Promise<Value | undefined> {
    const found = (await this.#read([key], options)) ?? {}
    if (Object.getPrototypeOf(found) !== Object.prototype) {
      throw notApplied('invalid_request', 'expected a map or a document under this key')
    }
    return Object.getOwnPropertyDescriptor(found, key)?.value
  }

  /** Resolves to whether a set has an element, or a map has a key, without fetching the others. */
  async has(element: Value | object, options: StateOptions = {}): Promise<boolean> {
    return Object.keys((await this.#read([element], options)) ?? []).length > 0
  }

  /** If elements or keys are named, the value has only those. */
  async #read(wanted: (Value | object)[], options: StateOptions): Promise<Value | undefined> {
    let parts: Data[]
    try {
      parts = wanted.map((part) => toData(part))
    } catch (reason) {
      throw notApplied('invalid_operation', (reason as Error).message)
    }
    const after = options.session?.tokens(this.system) ?? []
    const found = await this.#ask(State.method.get, { ...this.#terms(options), after, parts }, options)
    options.session?.saw(this.system, found.token, after, true)
    return found.found ? readerValue(found.value) : undefined
  }

  /**
   * Reads the state of a single-writer actor without calling it: `mesh.state('shop/ann').of('cart').getAs<Cart>()`.
   * Resolves to `undefined` if no state is stored. `T` is not checked, and upcasters do not run.
   */
  async getAs<T>(options: StateOptions = {}): Promise<T | undefined> {
    // A quorum read needs the type that stores the state.
    return stateIn<T>(await this.get(options.level ? { type: 'LWWRegister', ...options } : options))
  }

  /** Applies operations atomically, and resolves to the entry's new value. */
  async update(type: TypeName, operations: readonly RecordOperation[], options: UpdateOptions = {}): Promise<Value> {
    const encode = (value: Value | object) => (type === 'LWWRegister' ? withKeyOrder(toData(value)) : toData(value))
    let done: unknown[]
    try {
      done = operations.map(([name, ...values]) => ({ name, arguments: values.map(encode) }))
    } catch (reason) {
      throw notApplied('invalid_operation', (reason as Error).message)
    }
    const before = options.session?.tokens(this.system) ?? []
    const request = {
      ...this.#terms({ ...options, type }),
      mutations: { operations: done },
      operationId: options.operationId ?? '',
      ...ttlOf(options),
    }
    const found = await this.#ask(State.method.update, request as never, options)
    options.session?.saw(this.system, found.token, before, false)
    return readerValue(found.value)
  }

  /** Removes the entry, and resolves to whether it existed. Concurrent changes survive. */
  async delete(options: StateOptions = {}): Promise<boolean> {
    const before = options.session?.tokens(this.system) ?? []
    const found = await this.#ask(State.method.delete, this.#terms(options), options)
    options.session?.saw(this.system, found.token, before, false)
    return found.found
  }

  /**
   * Writes a linearizable register if it has the expected value; null means no value. The entry is an `LWWRegister`,
   * and each write needs a majority. An expected number also matches a whole float, as `get` returns one.
   */
  async compareAndSet(expected: Value | object, value: Value | object, options: SwapOptions = {}): Promise<Swapped> {
    const found = await this.#swap(State.method.compareAndSet, { expected, value }, options)
    if (found.applied || !isUnchanged(expected, found.value) || identity(expected) === identity(found.value))
      return found
    return this.#swap(State.method.compareAndSet, { expected: found.value, value }, options)
  }

  /** Like `compareAndSet`, but replaces any current value. */
  swap(value: Value | object, options: SwapOptions = {}): Promise<Swapped> {
    return this.#swap(State.method.swap, { value }, options)
  }

  /**
   * Yields the entry's value (`undefined` if it does not exist), and again whenever it changes. The watch reconnects
   * automatically. A slow reader gets only the latest value.
   */
  watch(options: Pick<StateOptions, 'type' | 'signal'> = {}): AsyncGenerator<Value | undefined, void> {
    return watch(this, options)
  }

  /** Like `watch`, but yields the states of a single-writer actor as `getAs` returns them. */
  async *watchAs<T>(options: Pick<StateOptions, 'type' | 'signal'> = {}): AsyncGenerator<T | undefined, void> {
    for await (const value of this.watch(options)) yield stateIn<T>(value)
  }

  async #swap<I extends DescMessage>(
    method: DescMethodUnary<I, typeof SwapResponseSchema>,
    values: Record<string, Value | object>,
    options: SwapOptions,
  ): Promise<Swapped> {
    const { key, withoutToken } = this.#terms(options)
    const before = options.session?.tokens(this.system) ?? []
    const request = { key, withoutToken, operationId: options.operationId ?? '', ...ttlOf(options) }
    const found = await this.#ask(method, { ...request, ...dataOf(values) } as never, options)
    options.session?.saw(this.system, found.token, before, false)
    const { applied, version } = found
    return { applied, value: fromData(found.value), previous: fromData(found.previous), version: Number(version) }
  }

  #terms(options: StateOptions) {
    return {
      key: create(StateKeySchema, { system: this.system, key: this.key, type: options.type ?? '' }),
      level: options.level ? Level.MAJORITY : Level.DEFAULT,
      withoutToken: !options.session,
    }
  }

  async #ask<I extends DescMessage, O extends DescMessage>(
    method: DescMethodUnary<I, O>,
    request: MessageInitShape<I>,
    options: StateOptions,
  ): Promise<MessageShape<O>> {
    try {
      if (!this.at) return await this.mesh.ask(method, request, options)
      return await this.at.unary(method, request, this.mesh.timeoutOf(options), options.signal)
    } catch (reason) {
      if (reason instanceof MeshError) options.session?.saw(this.system, reason.token, [], false)
      throw reason
    }
  }
}

function ttlOf({ ttl }: { ttl?: number }): { ttlMs?: bigint } {
  if (ttl === undefined) return {}
  const ttlMs = Math.ceil(milliseconds('ttl', ttl))
  return { ttlMs: BigInt(Math.min(Math.max(0, ttlMs), Number.MAX_SAFE_INTEGER)) }
}

/** Converts values to protobuf messages. Throws a MeshError if the mesh can't hold a value. */
function dataOf(values: Record<string, Value | object>): Record<string, unknown> {
  try {
    return Object.fromEntries(Object.entries(values).map(([name, value]) => [name, withKeyOrder(toData(value))]))
  } catch (reason) {
    throw notApplied('invalid_operation', (reason as Error).message)
  }
}

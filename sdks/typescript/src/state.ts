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
import type { Transport } from './transport.js'
import { fromData, toData, type Value } from './values.js'
import { watch } from './watch.js'
import { State, StateKeySchema, type SwapResponseSchema } from './wire/crdtmesh/v1/state_pb.js'
import { Level } from './wire/crdtmesh/v1/values_pb.js'

/** An operation of a data type and its arguments, such as `['add', 'milk']`; docs/reference/types has those of each type. */
export type Operation = readonly [name: string, ...values: Value[]]

/** A data type. Editors offer these names; those that a later node has are taken, too. */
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
  /** Makes a retry safe: what was done under an id is not done again. Retry at the same node, within ten minutes. */
  operationId?: string
  /** The entry lives for so many seconds from now, or longer if it does already; 0: it does not expire. */
  ttl?: number
}

export interface SwapOptions extends Omit<UpdateOptions, 'type' | 'level'> {
  /** Makes a retry safe, at any node, within ten minutes. */
  operationId?: string
}

/** What became of a write of an agreed value. */
export interface Swapped {
  /** False when something else stood there than was expected. */
  readonly applied: boolean
  /** What stands there now; null for nothing. */
  readonly value: Value
  /** What the write took the place of; null for nothing, and in the answer to a repeat under an operation id. */
  readonly previous: Value
  /** Of the value that stands there now. It grows with each write, also after a removal. */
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

  /** What the entry reads as; `undefined` if there is none. */
  async get(options: StateOptions = {}): Promise<Value | undefined> {
    const after = options.session?.tokens(this.system) ?? []
    const found = await this.#ask(State.method.get, { ...this.#terms(options), after }, options)
    options.session?.saw(this.system, found.token, after, true)
    return found.found ? fromData(found.value?.data) : undefined
  }

  /** Does operations as one event: all take effect, or none. Resolves to what the entry reads as afterwards. */
  async update(type: TypeName, operations: readonly Operation[], options: UpdateOptions = {}): Promise<Value> {
    let done: unknown[]
    try {
      done = operations.map(([name, ...values]) => ({ name, arguments: values.map((value) => toData(value)) }))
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
    return fromData(found.value?.data)
  }

  /** Removes what the node has seen of the entry; whether there was something. What others do meanwhile survives. */
  async delete(options: StateOptions = {}): Promise<boolean> {
    const before = options.session?.tokens(this.system) ?? []
    const found = await this.#ask(State.method.delete, this.#terms(options), options)
    options.session?.saw(this.system, found.token, before, false)
    return found.found
  }

  /**
   * Writes a value that a majority of the nodes agrees on, if what stands there is what is expected; null stands for
   * nothing. The entry is an `LWWRegister`.
   */
  compareAndSet(expected: Value, value: Value, options: SwapOptions = {}): Promise<Swapped> {
    return this.#swap(State.method.compareAndSet, { expected, value }, options)
  }

  /** The same whatever stands there. */
  swap(value: Value, options: SwapOptions = {}): Promise<Swapped> {
    return this.#swap(State.method.swap, { value }, options)
  }

  /**
   * What the entry reads as, `undefined` for none, and again whenever it reads as something else. A watch goes on when its
   * node is back, or at the next one. A slow reader gets the last value, not each.
   */
  watch(options: Pick<StateOptions, 'type' | 'signal'> = {}): AsyncGenerator<Value | undefined, void> {
    return watch(this, options)
  }

  async #swap<I extends DescMessage>(
    method: DescMethodUnary<I, typeof SwapResponseSchema>,
    values: Record<string, Value>,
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

/** Messages of values. Throws a MeshError for what the mesh can't hold. */
function dataOf(values: Record<string, Value>): Record<string, unknown> {
  try {
    return Object.fromEntries(Object.entries(values).map(([name, value]) => [name, toData(value)]))
  } catch (reason) {
    throw notApplied('invalid_operation', (reason as Error).message)
  }
}

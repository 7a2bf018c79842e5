/**
 * A client's queued calls and its calls in flight. If the stream breaks, calls in flight fail with an unknown outcome,
 * and queued calls are sent on the next stream.
 */

import { setMaxListeners } from 'node:events'
import { create, fromBinary } from '@bufbuild/protobuf'
import { TIMER_MS_MAX } from './durations.js'
import { failureOf, MeshError, notApplied, ResultMissing } from './errors.js'
import { type ActorName, Handles } from './handles.js'
import { decodeConverted, encodePayload } from './payloads.js'
import { readerValue } from './values.js'
import { type CallBatch, CallBatchSchema, CallExtraSchema, type ReplyBatch } from './wire/crdtmesh/v1/actors_pb.js'
import { ErrorCode, Outcome, ValueSchema } from './wire/crdtmesh/v1/values_pb.js'

/** The type in which the built-in action `get` sends the value of a CRDT. */
const STATE_TYPE = 'type.googleapis.com/crdtmesh.v1.Value'

/** How long after a deadline the client still waits for the node's reply, because the node knows the outcome. */
const GRACE_MS = 250

/** A node accepts messages up to 16 MiB, and a larger message would end the stream with all its calls. */
export const CALL_SIZE_MAX = 15 * 1024 * 1024
const BATCH_SIZE_MAX = 1024 * 1024
const BATCH_CALLS_MAX = 4_096

/**
 * Limits a client's queued and sent calls, so that a burst fits an actor's mailbox. Further calls wait. Nested calls are
 * exempt, because the calls in flight may be waiting for them.
 */
const IN_FLIGHT_MAX = 1_024
/**
 * How many recent round trips the remaining time of a call that has waited must cover. It is not sent otherwise, because
 * it would probably time out with an unknown outcome.
 */
const ROUND_TRIPS_LEFT_MIN = 3
/** How long the longest round trip counts as recent. */
const ROUND_TRIP_MEMORY_MS = 5_000

const WAITED_TOO_LONG =
  "not sent, because it waited too long behind this client's other calls; pass a longer timeout, or make fewer calls " +
  'at once'

/** An id that no call has. A failure with this id asks the client to move to another node. */
const NOTICE_ID = 2n ** 64n - 1n

export interface Call {
  actor: ActorName
  action: string
  typeUrl: string
  payload: Uint8Array
  metadata: Record<string, string>
  /** Set for a nested call, which always has metadata. */
  caller?: ActorName
  /** Asks the node to convert a reply that is a protobuf message. */
  wantsJson?: boolean
  timeoutMs: number
  signal?: AbortSignal | undefined
}

interface Pending extends Call {
  id: bigint
  deadline: number
  /** When it was made, and later when it was sent. */
  since: number
  timer: NodeJS.Timeout
  /** The listener that is registered on `signal`. */
  abort?: () => void
  resolve(answer: [typeUrl: string, payload: Uint8Array]): void
  reject(error: MeshError | ResultMissing): void
}

export class Calls {
  /** The calls that `IN_FLIGHT_MAX` holds back. */
  #waiting = new Set<Pending>()
  /** The longest recent round trip, and when it ended. It is measured only while calls wait. */
  #roundTrip = { ms: 0, at: 0 }
  #queue = new Set<Pending>()
  #sent = new Map<bigint, Pending>()
  #cancelled: bigint[] = []
  #lastId = 0n
  #names = new Handles()
  #types = new Map([[0, '']])
  /** The id of the first call that the node rejected because it is shutting down. It accepts no higher id. */
  #refusedAt: bigint | undefined
  /**
   * The message of a node whose store does not work, if there is another node to go to. Such a node may resume at any
   * time, so only the calls that it has rejected are resent.
   */
  dismissal: string | undefined
  /** Why there is no stream. */
  #absence: string | undefined = 'not connected yet'

  /**
   * @param hasOther Whether rejected calls can go to another node.
   * @param onWork Called when there is something to send.
   */
  constructor(
    readonly hasOther: boolean,
    readonly onWork: () => void,
  ) {}

  /** Whether any sent call still awaits its reply. */
  get areAwaited(): boolean {
    return this.#sent.size > 0
  }

  /** Whether the node has asked the client to move, and there is another node. */
  get #isLeaving(): boolean {
    return this.dismissal !== undefined || (this.#refusedAt !== undefined && this.hasOther)
  }

  /** Makes a call, and resolves to the type URL and payload of its reply. Rejects with a MeshError. */
  do(call: Call): Promise<[string, Uint8Array]> {
    const { system, name, parent } = call.actor
    const names = [system, name, parent, call.action, ...Object.entries(call.metadata).flat()]
    const odd = names.find((text) => typeof text !== 'string')
    if (odd !== undefined) {
      // Only untyped JavaScript gets here. Encoding this call would fail its whole batch.
      return Promise.reject(notApplied('invalid_request', `names and metadata must be strings, got a ${typeof odd}`))
    }
    const size = names.reduce((sum, text) => sum + Buffer.byteLength(text), call.payload.length)
    if (size > CALL_SIZE_MAX) {
      const message = `a call of ${size} bytes exceeds ${CALL_SIZE_MAX}; send less at a time`
      return Promise.reject(notApplied('invalid_request', message))
    }
    if (call.signal?.aborted)
      return Promise.reject(notApplied('cancelled', 'the caller stopped waiting before the call'))
    if (call.timeoutMs <= 0)
      return Promise.reject(notApplied('timeout', 'the deadline had passed before the call was made'))
    const timeoutMs = Math.min(call.timeoutMs, TIMER_MS_MAX - GRACE_MS)
    return new Promise((resolve, reject) => {
      const since = performance.now()
      // The spread comes last, because V8 is slow to add properties to a cloned object.
      const pending: Pending = { id: 0n, deadline: since + timeoutMs, since, resolve, reject, ...call } as Pending
      const giveUp = (code: string) => this.#giveUp(pending, code)
      pending.timer = setTimeout(() => {
        if (this.#queue.has(pending) || this.#waiting.has(pending)) giveUp('timeout')
        else pending.timer = setTimeout(giveUp, GRACE_MS, 'timeout')
      }, timeoutMs)
      if (call.signal) {
        pending.abort = () => giveUp('cancelled')
        setMaxListeners(0, call.signal) // one listener per call in flight is not a leak
        call.signal.addEventListener('abort', pending.abort)
      }
      const mayBeFull = this.#waiting.size > 0 || this.#queue.size + this.#sent.size >= IN_FLIGHT_MAX
      if (mayBeFull && !call.caller) this.#waiting.add(pending)
      else this.#queue.add(pending)
      this.onWork()
    })
  }

  /** Queues the oldest waiting calls, as far as the limit allows. */
  #admit(): void {
    const now = performance.now()
    let room = IN_FLIGHT_MAX
    for (const call of [...this.#queue, ...this.#sent.values()]) if (!call.caller) room--
    for (const call of this.#waiting) {
      if (room <= 0) return
      // A call that has most of its time left is always sent, because the slow calls may have had other actions.
      if (call.deadline - now <= Math.min(ROUND_TRIPS_LEFT_MIN * this.#roundTrip.ms, now - call.since)) {
        this.#giveUp(call, 'timeout')
      } else {
        this.#waiting.delete(call)
        this.#queue.add(call)
        room--
      }
    }
  }

  /** Records the round trip of the oldest of these answered calls. */
  #measure(ids: bigint[]): void {
    const at = performance.now()
    const ms = ids.reduce((longest, id) => Math.max(longest, at - (this.#sent.get(id)?.since ?? at)), 0)
    if (ms && (ms >= this.#roundTrip.ms || at - this.#roundTrip.at > ROUND_TRIP_MEMORY_MS)) this.#roundTrip = { ms, at }
  }

  /** Returns the next batch to send, and marks its calls as in flight. */
  takeBatch(): CallBatch | undefined {
    if (this.#waiting.size) this.#admit()
    if ((!this.#queue.size && !this.#cancelled.length) || this.#isLeaving) return undefined
    if (!this.#names.hasRoom(3 * BATCH_CALLS_MAX)) this.#names = new Handles()
    const batch = create(CallBatchSchema, { cancelled: this.#cancelled })
    this.#cancelled = []
    const now = performance.now()
    let size = 0
    for (const call of this.#queue) {
      size += call.payload.length
      if (batch.id.length && (size > BATCH_SIZE_MAX || batch.id.length === BATCH_CALLS_MAX)) break
      this.#queue.delete(call)
      this.#lastId += 1n
      call.id = this.#lastId
      call.since = now
      this.#sent.set(call.id, call)
      batch.id.push(call.id)
      batch.actor.push(this.#names.actor(call.actor))
      batch.action.push(this.#names.action(call.action))
      batch.typeUrl.push(this.#names.typeUrl(call.typeUrl))
      batch.payload.push(call.payload)
      batch.wantsJson.push(call.wantsJson ?? false)
      batch.timeoutMs.push(Math.max(1, Math.floor(call.deadline - now)))
      if (Object.keys(call.metadata).length)
        batch.extras.push(create(CallExtraSchema, { id: call.id, metadata: call.metadata, caller: call.caller }))
    }
    batch.bindings = this.#names.take()
    return batch
  }

  /** Delivers replies to their callers. Returns true if the client should now move to another node. */
  receive(batch: ReplyBatch): boolean {
    if (this.#waiting.size) this.#measure(batch.id)
    for (const binding of batch.bindings) this.#types.set(binding.handle, binding.target.value as string)
    for (const id of batch.missingResults) {
      const call = this.#end(id)
      call?.reject(new ResultMissing(call.action))
    }
    for (const [index, id] of batch.id.entries()) {
      const typeUrl = this.#types.get(batch.typeUrl[index] ?? 0) ?? ''
      this.#end(id)?.resolve([typeUrl, batch.payload[index] ?? new Uint8Array()])
    }
    for (const { id, code, outcome, message, refusal, grpcStatus } of batch.failures) {
      const isRefused = code === ErrorCode.DRAINING && outcome === Outcome.NOT_APPLIED
      if (isRefused && (this.#refusedAt === undefined || id < this.#refusedAt)) this.#refusedAt = id
      const isForStore = code === ErrorCode.STORAGE_FAILED && outcome === Outcome.NOT_APPLIED
      if (isForStore && id === NOTICE_ID && this.hasOther) this.dismissal = message
      const call = this.#sent.get(id)
      // Without a dismissal, storage_failed may mean that the handler ran and its write was refused.
      const isResent = (isRefused && this.#isLeaving) || (isForStore && this.dismissal !== undefined)
      if (call && isResent) this.#requeue(call)
      else this.#end(id)?.reject(failureOf(code, outcome, message, refusal, grpcStatus))
    }
    if (this.#waiting.size) this.onWork()
    return this.#isLeaving && !this.#sent.size
  }

  streamOpened(): void {
    this.#absence = undefined
  }

  /** Fails the calls in flight, but requeues calls that the node cannot have accepted. */
  streamLost(reason: string): void {
    for (const [id, call] of this.#sent) {
      if (this.#refusedAt !== undefined && id > this.#refusedAt) this.#requeue(call)
      else this.#end(id)?.reject(new MeshError('connection_lost', 'unknown', `the connection broke: ${reason}`))
    }
    this.#cancelled = []
    this.#names = new Handles()
    this.#types = new Map([[0, '']])
    this.#absence = this.dismissal ?? reason
    this.#refusedAt = this.dismissal = undefined
  }

  /** Fails all remaining calls. */
  close(error: MeshError): void {
    this.streamLost(error.message)
    for (const call of [...this.#queue, ...this.#waiting]) {
      settle(call)
      call.reject(error)
    }
    this.#queue.clear()
    this.#waiting.clear()
  }

  #end(id: bigint): Pending | undefined {
    const call = this.#sent.get(id) // undefined if its caller stopped waiting
    this.#sent.delete(id)
    if (call) settle(call)
    return call
  }

  #requeue(call: Pending): void {
    this.#sent.delete(call.id)
    this.#queue.add(call)
  }

  #giveUp(call: Pending, code: string): void {
    settle(call)
    const hasWaited = this.#waiting.delete(call)
    if (hasWaited || this.#queue.delete(call)) {
      if (!hasWaited && this.#waiting.size) this.onWork()
      if (this.#absence) call.reject(notApplied('not_connected', `no node: ${this.#absence}`))
      else if (hasWaited && code === 'timeout') call.reject(notApplied(code, WAITED_TOO_LONG))
      else call.reject(notApplied(code, 'the caller stopped waiting before the call was sent'))
    } else if (this.#sent.delete(call.id)) {
      this.#cancelled.push(call.id)
      this.onWork()
      call.reject(new MeshError(code, 'unknown', 'the caller stopped waiting with the call in flight'))
    }
  }
}

/** Removes a finished call's timer and abort listener. */
function settle({ timer, signal, abort }: Pending): void {
  clearTimeout(timer)
  if (abort) signal?.removeEventListener('abort', abort)
}

/** Encodes the argument of a call. Throws a MeshError. */
export function encodeArgument(action: string, argument: unknown): [typeUrl: string, payload: Uint8Array] {
  try {
    return encodePayload(argument)
  } catch (reason) {
    throw notApplied('invalid_request', `the argument of ${action}: ${(reason as Error).message}`)
  }
}

/** Decodes the reply to a call. Throws a MeshError. */
export function decodeResult(action: string, typeUrl: string, payload: Uint8Array): unknown {
  try {
    if (typeUrl === STATE_TYPE) return readerValue(fromBinary(ValueSchema, payload))
    return decodeConverted(typeUrl, payload)
  } catch (reason) {
    const message = `${action} was done, but its answer can't be read: ${(reason as Error).message}`
    throw new MeshError('unreadable_answer', 'unknown', message)
  }
}

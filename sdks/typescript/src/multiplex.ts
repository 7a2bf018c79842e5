/** Unary calls over one `Multiplex.Unary` stream (`proto/crdtmesh/v1/shortcuts.proto`). */

import { create } from '@bufbuild/protobuf'
import { ConnectError } from '@connectrpc/connect'
import type { Channel } from './channel.js'
import { TIMER_MS_MAX } from './durations.js'
import { MeshError, statusError } from './errors.js'
import { openStream, type Stream } from './stream.js'
import {
  HeadSchema,
  Multiplex as Service,
  type UnaryAnswers,
  type UnaryCalls,
  UnaryCallsSchema,
} from './wire/crdtmesh/v1/shortcuts_pb.js'

const OPEN_TIMEOUT_MS = 2_000
const BATCH_SIZE_MAX = 1024 * 1024
const BATCH_CALLS_MAX = 4_096
/** Limits the handles of heads. A node keeps only 32,768 of them parsed, so more would only cost memory. */
const HEADS_MAX = 32_768 + BATCH_CALLS_MAX

/** A serialized request in two parts, whose concatenation is the message. */
export interface SplitRequest {
  /** The gRPC path of the method. */
  readonly path: string
  /** The fields that many requests share. The node parses them only once. */
  readonly head: Buffer
  readonly rest: Uint8Array
}

interface Call {
  readonly request: SplitRequest
  readonly deadline: number
  /** The pieces of a large response that have arrived. */
  pieces?: Uint8Array[]
  end(result: Uint8Array | MeshError | undefined): void
}

/**
 * Calls are queued while the stream opens. If the stream ends, calls in flight fail with an unknown outcome, and queued
 * calls resolve to `undefined`.
 */
export class Multiplex {
  /** Resolves when the stream has ended, to whether it was ever open. */
  readonly ended: Promise<boolean>
  readonly #queue = new Map<bigint, Call>()
  readonly #sent = new Map<bigint, Call>()
  readonly #heads = new Map<string, number>()
  #cancelled: bigint[] = []
  #lastId = 0n
  #stream: Stream<typeof UnaryCallsSchema> | undefined
  #isOpen = false
  #isSending = false
  #isRetired = false
  #isClosed = false

  constructor(connection: Channel) {
    this.ended = this.#run(connection)
  }

  /** The number of calls that are queued or in flight. */
  get size(): number {
    return this.#queue.size + this.#sent.size
  }

  /**
   * Makes a call, and resolves to the serialized response. Resolves to `undefined` if the call was not sent and must be
   * made separately. Rejects with a MeshError.
   */
  call(request: SplitRequest, timeoutMs: number, signal?: AbortSignal): Promise<Uint8Array | undefined> {
    if (this.#isClosed) return Promise.resolve(undefined)
    return new Promise((resolve, reject) => {
      const id = ++this.#lastId
      const timer = setTimeout(() => this.#giveUp(id, 'timeout'), Math.min(timeoutMs, TIMER_MS_MAX))
      const onAbort = () => this.#giveUp(id, 'cancelled')
      signal?.addEventListener('abort', onAbort)
      const end: Call['end'] = (result) => {
        clearTimeout(timer)
        signal?.removeEventListener('abort', onAbort)
        if (!this.#sent.delete(id)) this.#queue.delete(id)
        if (result instanceof MeshError) reject(result)
        else resolve(result)
        if (this.#isRetired && !this.size) this.close()
      }
      this.#queue.set(id, { request, deadline: performance.now() + timeoutMs, end })
      this.#schedule()
    })
  }

  /** Ends the stream after the last response. */
  retire(): void {
    this.#isRetired = true
    if (!this.size) this.close()
  }

  /** Ends the stream and all of its calls. The reason says nothing about the outcome of a call. */
  close(reason = 'the client was closed'): void {
    if (this.#isClosed) return
    this.#isClosed = true
    this.#stream?.cancel()
    for (const call of this.#queue.values()) call.end(undefined)
    for (const call of this.#sent.values()) {
      call.end(new MeshError('connection_lost', 'unknown', `the connection broke with the call in flight: ${reason}`))
    }
  }

  async #run(connection: Channel): Promise<boolean> {
    const opening = setTimeout(() => this.#isOpen || this.close(), OPEN_TIMEOUT_MS).unref()
    try {
      this.#stream = await openStream(connection, Service.method.unary, (batch) => this.#receive(batch))
      if (this.#isClosed) this.#stream.cancel()
      this.#schedule()
      this.close((await this.#stream.ended).message)
    } catch {
      this.close() // nothing was sent, and the separate calls report why the node is unreachable
    }
    clearTimeout(opening)
    return this.#isOpen
  }

  /** Withdraws a call. If the call was sent, the next batch cancels it at the node. */
  #giveUp(id: bigint, code: 'timeout' | 'cancelled'): void {
    this.#queue.get(id)?.end(new MeshError(code, 'not_applied', 'the caller stopped waiting before the call was sent'))
    const call = this.#sent.get(id)
    if (!call) return
    this.#cancelled.push(id)
    this.#schedule()
    const message =
      code === 'timeout' ? 'the node did not answer in time' : 'the caller stopped waiting with the call in flight'
    call.end(new MeshError(code, 'unknown', message))
  }

  /** Schedules a write for the next tick, so that calls that are made together share one message. */
  #schedule(): void {
    const stream = this.#stream
    if (this.#isSending || !this.#isOpen || !stream) return
    this.#isSending = true
    process.nextTick(async () => {
      while (!this.#isClosed && (this.#queue.size || this.#cancelled.length)) await stream.send(this.#takeBatch())
      this.#isSending = false
    })
  }

  /** Builds the next message, and marks its calls as in flight. */
  #takeBatch(): UnaryCalls {
    if (this.#heads.size + BATCH_CALLS_MAX > HEADS_MAX) this.#heads.clear()
    const batch = create(UnaryCallsSchema, { cancelled: this.#cancelled })
    this.#cancelled = []
    const now = performance.now()
    let size = 0
    for (const [id, call] of this.#queue) {
      this.#queue.delete(id)
      this.#sent.set(id, call)
      batch.id.push(id)
      batch.head.push(this.#handleOf(call.request, batch))
      batch.rest.push(call.request.rest)
      batch.timeoutMs.push(Math.max(1, Math.min(Math.floor(call.deadline - now), TIMER_MS_MAX)))
      size += call.request.head.length + call.request.rest.length
      if (size >= BATCH_SIZE_MAX || batch.id.length === BATCH_CALLS_MAX) break
    }
    return batch
  }

  /** Returns the handle of a request's head, and binds it in the batch if it is new. */
  #handleOf({ path, head }: SplitRequest, batch: UnaryCalls): number {
    const name = `${path} ${head.toString('latin1')}`
    let handle = this.#heads.get(name)
    if (handle === undefined) {
      handle = this.#heads.size + 1
      this.#heads.set(name, handle)
      batch.heads.push(create(HeadSchema, { handle, method: path, request: head }))
    }
    return handle
  }

  /** Delivers responses to their callers. Ignores the responses to calls that were withdrawn. */
  #receive(batch: UnaryAnswers): void {
    if (!this.#isOpen) {
      this.#isOpen = batch.takesColumns
      if (this.#isOpen) this.#schedule()
      else this.close()
    }
    for (const [index, id] of batch.id.entries()) this.#sent.get(id)?.end(batch.response[index] ?? new Uint8Array())
    for (const { id, response, hasMore, status, message, trailers } of batch.answers) {
      const call = this.#sent.get(id)
      if (!call) continue
      call.pieces ??= []
      call.pieces.push(response)
      if (status) call.end(statusError(new ConnectError(message, status, trailers)))
      else if (!hasMore) call.end(Buffer.concat(call.pieces))
    }
  }
}

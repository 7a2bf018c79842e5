/**
 * Reads a host's stream ahead of its turns, and starts them in parts between which the event loop runs.
 *
 * A turn's timeout counts from its arrival, and its cancellation comes after it on the stream. A host that ran each
 * batch where it is read would notice neither, and would run a backlog of expired calls.
 */

import type { Answers } from './answers.js'
import { BLOCKED_MS } from './blocked.js'
import { warn } from './logging.js'
import type { TurnBatch, TurnExtra } from './wire/crdtmesh/v1/actors_pb.js'

/** A batch that has been read. */
export interface Arrival {
  batch: TurnBatch
  /** When it was read, by `performance.now()`. */
  at: number
  extras: Map<bigint, TurnExtra>
  /** The index of its next turn; undefined before it has begun. */
  next?: number
}

/** The steps in which a batch is processed. */
export interface Steps {
  begin(batch: TurnBatch): void
  start(arrival: Arrival, index: number, turn: bigint): void
  end(batch: TurnBatch): void
}

export class Inbox {
  #arrivals: Arrival[] = []
  /** The turns that the unfinished batches cancel. */
  readonly #cancelled = new Set<bigint>()
  /** Since when turns have waited without that being reported. */
  #since = 0

  constructor(
    readonly answers: Answers,
    readonly steps: Steps,
  ) {}

  add(batch: TurnBatch): void {
    const at = performance.now()
    for (const turn of batch.cancelled) this.#cancelled.add(turn)
    const extras = new Map(batch.extras.map((extra) => [extra.turn, extra]))
    if (this.#arrivals.push({ batch, at, extras }) > 1) return
    this.#since = at
    setImmediate(() => this.#work())
  }

  isCancelled(turn: bigint): boolean {
    return this.#cancelled.has(turn)
  }

  /** Drops the batches, because the stream has ended. */
  close(): void {
    this.#arrivals = []
  }

  #work(): void {
    const pausesAt = performance.now() + BLOCKED_MS
    try {
      for (let first = this.#arrivals[0]; first; first = this.#arrivals[0]) {
        if (this.#workOn(first, pausesAt)) this.#arrivals.shift()
        if (this.#since > pausesAt) break
      }
    } catch (reason) {
      warn(`the host ends its stream: ${(reason as Error).message}`)
      this.close()
      this.answers.stream.cancel()
    }
    if (this.#arrivals.length) setImmediate(() => this.#work())
  }

  /** Starts a batch's turns until `pausesAt`, and records them for the node. Returns whether the batch is finished. */
  #workOn(arrival: Arrival, pausesAt: number): boolean {
    const { batch } = arrival
    if (arrival.next === undefined) this.steps.begin(batch)
    const first = arrival.next ?? 0
    let next = first
    let now = performance.now()
    for (let turn = batch.turn[next]; turn !== undefined && now <= pausesAt; turn = batch.turn[next]) {
      this.steps.start(arrival, next++, turn)
      now = performance.now()
    }
    arrival.next = next
    const isFinished = next === batch.turn.length
    this.answers.recordStarts(next - first, now - this.#since, isFinished && batch.wantsReport)
    this.#since = now
    if (!isFinished) return false
    this.steps.end(batch)
    for (const turn of batch.cancelled) this.#cancelled.delete(turn)
    return true
  }
}

/** Jobs: durable calls whose results are stored. */

import { setTimeout as sleep } from 'node:timers/promises'
import { create } from '@bufbuild/protobuf'
import { Backoff } from './backoff.js'
import { milliseconds } from './durations.js'
import { failureOf, MeshError, mayHaveHappened, UnknownJob } from './errors.js'
import { fullName } from './handles.js'
import type { SendTerms } from './invocations.js'
import { decodeConverted } from './payloads.js'
import type { Transport } from './transport.js'
import { Actors, type JobRequest, JobRequestSchema, type JobState } from './wire/crdtmesh/v1/actors_pb.js'

/** The metadata that makes a call a job. */
export const JOB_METADATA = 'crdtmesh.job'

/** Metadata that repeats a random id which was never sent before, so that no other node can have the job. */
export const JOB_NEW_METADATA = 'crdtmesh.job-new'

/** A node responds to a waiting client at least this often, even without a change, so that a dead node is noticed. */
export const WAIT_MS = 20_000
const TRANSIENT = new Set(['connection_lost', 'not_connected', 'draining', 'timeout'])

// The node's limits for a job.
const ID_CHARS_MAX = 128
const DURATION_DAYS_MAX = 3_660
const PRIORITY_MAX = 1_000_000
const PRINTABLE_ID = new RegExp(`^[\\p{L}\\p{M}\\p{N}\\p{P}\\p{S} ]{1,${ID_CHARS_MAX}}$`, 'u')

export interface JobOptions extends Omit<SendTerms, 'keep'> {
  /** Identifies the job in the mesh. Submitting the same id again refers to the same job. */
  id?: string
  /** An integer, 0 if not set. Among the waiting jobs of one action at one node, a higher priority starts first. */
  priority?: number
  /** How long the result is stored, in seconds; a day if not set. */
  resultTtl?: number
  /** How long one attempt may take, in seconds; unlimited if not set. */
  timeout?: number
}

/** The progress of a job, as its handler reported it with `turn.progress`. */
export interface Step {
  /** From 0 to 1. */
  readonly fraction: number
  readonly text: string
}

/** The current state of a job. */
export interface JobStatus {
  /** A job is `waiting` for its due time, a retry or a free slot. */
  readonly phase: 'waiting' | 'running' | 'done' | 'failed'
  /** The last progress that the handler reported. */
  readonly step: Step
  /** The node that owns the job. */
  readonly node: string
  /** Such as `media/render`. */
  readonly actor: string
  readonly action: string
  /** The number of attempts that have started. */
  readonly attempt: number
  /** The error of a failed job. */
  readonly error: MeshError | undefined
  /** The stack trace of a failed job. Only operators get it. */
  readonly traceback: string
}

/** The metadata of a job. */
export function jobMetadata({ id, priority, resultTtl, timeout, metadata }: JobOptions): Record<string, string> {
  const named: Record<string, string> = { ...metadata, [JOB_METADATA]: id || `${Date.now().toString(16)}-${random()}` }
  const lengths = { 'job-ttl': resultTtl, 'job-timeout': timeout }
  for (const [name, length] of Object.entries(lengths)) {
    if (length !== undefined) named[`crdtmesh.${name}`] = String(Math.ceil(milliseconds(name, length)))
  }
  if (priority !== undefined && !Number.isInteger(priority)) {
    throw new RangeError(`priority: expected an integer, got ${priority}`)
  }
  if (priority) named['crdtmesh.job-priority'] = String(priority)
  return named
}

/**
 * Throws a RangeError if the node would refuse a job that a turn submits. The node checks the same limits, but only
 * after the turn is committed and the handler has given out the job's id.
 */
export function checkJobLimits({ id, priority = 0, resultTtl, timeout }: JobOptions): void {
  if (id && !PRINTABLE_ID.test(id)) {
    const shown = JSON.stringify(String(id).slice(0, 64))
    throw new RangeError(`id: expected 1 to ${ID_CHARS_MAX} printable characters, got ${shown}`)
  }
  for (const [name, seconds] of Object.entries({ resultTtl, timeout })) {
    if (seconds !== undefined && !(seconds > 0 && seconds <= DURATION_DAYS_MAX * 86_400)) {
      throw new RangeError(`${name}: expected more than 0 s and at most ${DURATION_DAYS_MAX} days, got ${seconds} s`)
    }
  }
  if (Math.abs(priority) > PRIORITY_MAX) {
    throw new RangeError(`priority: expected ${-PRIORITY_MAX} to ${PRIORITY_MAX}, got ${priority}`)
  }
}

function random(): string {
  return crypto.randomUUID().slice(-12)
}

/** A durable call whose result is stored. Any program can look it up with `mesh.job(id)`. */
export class Job<T = unknown> {
  constructor(
    private readonly mesh: Transport,
    readonly id: string,
  ) {}

  /**
   * Waits for the job's result, without a timeout. Rejects with the job's error if it failed, and with a `Refused`
   * whose reason is `cancelled` if it was cancelled.
   *
   * @param options `signal` ends the wait; the job continues.
   */
  async result({ signal }: { signal?: AbortSignal } = {}): Promise<T> {
    let last: JobState | undefined
    for await (const state of this.#states(signal, true)) last = state
    const { failure, answer } = last as JobState
    if (failure) throw failureOf(failure.code, failure.outcome, failure.message, failure.refusal)
    try {
      return decodeConverted(answer?.typeUrl ?? '', answer?.value ?? new Uint8Array()) as T
    } catch (reason) {
      const message = `job ${this.id} was done, but its answer can't be read: ${(reason as Error).message}`
      throw new MeshError('unreadable_answer', 'unknown', message)
    }
  }

  /** Yields the steps that the handler reports, at most one per second, until the job ends. */
  async *progress({ signal }: { signal?: AbortSignal } = {}): AsyncGenerator<Step, void> {
    let before: Step = { fraction: 0, text: '' }
    for await (const state of this.#states(signal, false)) {
      const { fraction, text } = state
      if (!hasEnded(state) && (fraction !== before.fraction || text !== before.text)) {
        before = { fraction, text }
        yield before
      }
    }
  }

  /** Resolves to the state of the job without waiting for its end. Rejects with `UnknownJob` for an unknown id. */
  async status({ signal }: { signal?: AbortSignal } = {}): Promise<JobStatus> {
    const state = await this.#ask(create(JobRequestSchema, { id: this.id }), signal)
    const { fraction, text, node, action, attempt, traceback } = state
    const phase = state.phase as JobStatus['phase']
    const actor = state.actor ? fullName(state.actor) : ''
    const failure = phase === 'failed' ? state.failure : undefined
    const error = failure && failureOf(failure.code, failure.outcome, failure.message, failure.refusal)
    return { phase, step: { fraction, text }, node, actor, action, attempt, error, traceback }
  }

  /** Cancels the job. A job that has already ended keeps its outcome. */
  async cancel(): Promise<void> {
    await this.#ask(create(JobRequestSchema, { id: this.id, cancel: true }), undefined)
  }

  /**
   * Starts a failed job again under the same id, as `mesh.retryCalls` does. Resolves to false if the job is not a dead letter.
   * For operators.
   */
  async retry(): Promise<boolean> {
    await this.#ask(create(JobRequestSchema, { id: this.id }), undefined)
    const { found } = await this.mesh.ask(Actors.method.retryCalls, { ids: [this.id] })
    return found[0] === true
  }

  async *#states(signal: AbortSignal | undefined, untilEnd: boolean): AsyncGenerator<JobState, void> {
    const request = create(JobRequestSchema, { id: this.id, untilEnd, wantsJson: untilEnd, waitMs: WAIT_MS })
    while (true) {
      const state = await this.#ask(request, signal)
      if (state.version !== request.seen) yield state
      if (hasEnded(state)) return
      request.seen = state.version
    }
  }

  #ask(request: JobRequest, signal: AbortSignal | undefined): Promise<JobState> {
    return patiently(this.mesh, request.waitMs, signal, (node, left) =>
      node.unary(Actors.method.job, request, left, signal),
    ).catch((reason: unknown) => {
      const isInvalid = reason instanceof MeshError && reason.code === 'invalid_request'
      throw isInvalid && reason.message.includes(' is not known here') ? new UnknownJob(reason.message) : reason
    })
  }
}

/**
 * Makes an idempotent call, to which the node may delay its response by `waitMs`. Retries transient errors until
 * `waitMs` plus the client's timeout has passed. The outcome of an error is unknown if the outcome of any attempt was
 * unknown.
 */
export async function patiently<T>(
  mesh: Transport,
  waitMs: number,
  signal: AbortSignal | undefined,
  ask: (node: Awaited<ReturnType<Transport['node']>>, left: number, mayHaveArrived: boolean) => Promise<T>,
): Promise<T> {
  const backoff = new Backoff()
  const until = performance.now() + mesh.timeoutMs + waitMs
  let mayHaveArrived = false
  while (true) {
    const left = until - performance.now()
    try {
      return await ask(await mesh.node(left, signal), left, mayHaveArrived)
    } catch (reason) {
      if (mesh.refusal && reason === mesh.refusal) {
        // Other calls throw the same object, so its outcome must not change.
        throw mayHaveArrived ? new MeshError(mesh.refusal.code, 'unknown', mesh.refusal.message) : reason
      }
      if (mayHaveArrived && reason instanceof MeshError) Object.assign(reason, { outcome: 'unknown' })
      mayHaveArrived = mayHaveHappened(reason)
      const isTransient = reason instanceof MeshError && TRANSIENT.has(reason.code)
      if (!isTransient || signal?.aborted || performance.now() >= until) throw reason
      await sleep(backoff.next())
    }
  }
}

function hasEnded({ phase }: JobState): boolean {
  return phase === 'done' || phase === 'failed'
}

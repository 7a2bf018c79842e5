/** The context of a turn, and the effects that its handler requests, as Spawn's messages. */

import { create } from '@bufbuild/protobuf'
import { identityOf } from './as-given.js'
import type { AttemptStart } from './call-ids.js'
import type { Declaration } from './declaration.js'
import { checkDeletion } from './deletion.js'
import { expiresMs } from './durations.js'
import { failureOf, type MeshError } from './errors.js'
import { type ActorName, fullName } from './handles.js'
import { putBack } from './ignored-fields.js'
import { anyOf, invocation, type SendTerms } from './invocations.js'
import { nameJob } from './job-ids.js'
import { checkJobLimits, JOB_METADATA, type JobOptions, jobMetadata } from './jobs.js'
import type { LogFields } from './logging.js'
import { withoutIdentity } from './passed.js'
import { traceIdOf } from './tracing.js'
import { BroadcastSchema, SideEffectSchema, type Workflow, WorkflowSchema } from './wire/spawn/actors/protocol_pb.js'

/** The capacity of a mailbox, because each effect becomes a call. */
const EFFECTS_MAX = 1_024

export interface BroadcastOptions {
  /** Makes the message durable. */
  keep?: boolean
  /** Makes the message durable. No delivery starts more than this many seconds later. */
  expires?: number
  /** The reply action: an action of this actor that is called with each subscriber's result. */
  answers?: string
  /** The value of `turn.messageId` in the reply action, such as an order number. */
  messageId?: string
}

export interface NestedCallOptions extends Pick<SendTerms, 'template' | 'existing' | 'metadata'> {
  /** The target's system, if it is not this actor's. */
  system?: string
  /** In seconds. By default the call has the time that this turn's caller has left, or else the client's timeout. */
  timeout?: number
  /**
   * Names the call within this turn. After the outcome `unknown`, calls with the same name and argument are retries,
   * until one succeeds. A retry of the whole turn recognizes the call even with another argument, such as a timestamp.
   */
  operationId?: string
}

/** What a host provides to one turn. */
export interface TurnHost {
  began(start: AttemptStart): void
  readonly action: string
  readonly nodeName: string
  /** The stored names of renamed actors and actions. */
  readonly aliases?: Readonly<Record<string, string>>
  call(turn: Turn, actor: ActorName, action: string, argument: unknown, options: NestedCallOptions): Promise<unknown>
}

/**
 * One run of a handler. The effects that it requests start when the turn is on disk, and never if the handler throws.
 *
 * To wait for another actor's result, use `call`. In a unit test, a `TestActor` creates the turns.
 */
export class Turn {
  readonly #jobSeed: string
  /** The metadata that the caller sent. */
  readonly metadata: Readonly<Record<string, string>>
  /** The actor that called, such as `shop/cart`; `undefined` if none did. */
  readonly caller: string | undefined
  /** For the host: the declaration of the actor that runs. */
  hosted: Declaration | undefined
  #workflow: Workflow | undefined
  #deletesInstance = false
  #kept: { keepsBroadcast: boolean; answers: string; expiresMs: bigint } | undefined
  #aborter: AbortController | undefined // created on first use
  #isAborted = false

  constructor(
    private readonly self: ActorName,
    extra?: { metadata: Record<string, string>; caller?: ActorName | undefined; jobSeed?: string },
    private readonly tell?: (fraction: number, text: string) => void,
    private readonly shutdown?: AbortSignal,
    private host?: TurnHost,
  ) {
    this.#jobSeed = extra?.jobSeed ?? ''
    this.metadata = extra?.metadata ?? {}
    this.caller = extra?.caller?.name ? fullName(extra.caller) : undefined
  }

  /** The name of the actor that runs, without its system. */
  get name(): string {
    return this.self.name
  }

  /** The template of the instance that runs; empty for a named actor. */
  get template(): string {
    return this.self.parent
  }

  /** The actor that runs, such as `shop/stock`. */
  get actor(): string {
    return fullName(this.self)
  }

  /** The name of the node that runs this turn. No other member has it, so it can prefix ids that are made offline. */
  get nodeName(): string {
    return this.host?.nodeName ?? ''
  }

  /**
   * The call's idempotency key, which is the same in every attempt; empty if the call has none. Pass it on to external
   * services that deduplicate requests, such as a payment provider.
   */
  get operationId(): string {
    return this.metadata['crdtmesh.operation'] ?? ''
  }

  /**
   * The number of this attempt of a job, a durable call or a durable message, counted from 1. For calls and messages the count
   * restarts when another node takes them over.
   */
  get attempt(): number {
    return Number(this.metadata['crdtmesh.attempt']) || 1
  }

  /** In a reply action: the `messageId` of the message that this reply belongs to. */
  get messageId(): string {
    return this.metadata['crdtmesh.message'] ?? ''
  }

  /** The id of the running job or, in a reply action, of the job that has ended; otherwise empty. */
  get jobId(): string {
    return this.metadata['crdtmesh.job-ended'] ?? this.metadata[JOB_METADATA] ?? ''
  }

  /** In a job's reply action: the error that `job.result()` throws, or `undefined` if the job succeeded. */
  get jobError(): MeshError | undefined {
    const text = this.metadata['crdtmesh.job-error']
    if (text === undefined) return undefined
    const { code, outcome, message, refusal } = JSON.parse(text)
    return failureOf(code, outcome, message, refusal)
  }

  /** The call's W3C trace context; empty if it is not traced. The handler's calls and effects pass it on. */
  get traceparent(): string {
    return this.metadata.traceparent ?? ''
  }

  /** The fields that name this call in the log, for the handler's own lines: `logger.child(turn.logFields)`. */
  get logFields(): LogFields {
    const { system, name, parent } = this.self
    const fields = {
      system,
      actor: parent || name,
      instance: parent && name,
      action: this.host?.action,
      attempt: this.attempt,
      operation_id: this.operationId,
      job_id: this.jobId,
      trace_id: traceIdOf(this.traceparent),
    }
    return Object.fromEntries(Object.entries(fields).filter(([, value]) => value))
  }

  /** Aborted when the caller stops waiting. */
  get signal(): AbortSignal {
    this.#aborter ??= new AbortController()
    if (this.#isAborted) this.#aborter.abort()
    return this.#aborter.signal
  }

  /**
   * Aborted when the host or its node begins to shut down. A job then has the drain timeout to finish. After that `signal` is
   * aborted and the job starts again on another host, so a long job should save its progress.
   */
  get shutdownSignal(): AbortSignal {
    return this.shutdown ?? new AbortController().signal
  }

  /**
   * Reports a job's progress to waiting clients: a fraction from 0 to 1, and the current step. It does nothing outside
   * a job, and may be called at any rate.
   */
  progress(fraction: number, text = ''): void {
    if (!(fraction >= 0 && fraction <= 1)) throw new RangeError(`expected a fraction from 0 to 1, got ${fraction}`)
    this.tell?.(fraction, text)
  }

  /** For the host: records the start of the handler, from which its nested calls derive their hashes. */
  begin(state: AttemptStart['state']): void {
    this.host?.began({ state, beganMs: Date.now() })
  }

  /** For the host: aborts `signal`. */
  abort(): void {
    this.#isAborted = true
    this.#aborter?.abort()
  }

  /** For the host: makes this object stand for the next turn of its stream, because the handler holds it. */
  continueAs(next: Turn): this {
    this.host = next.host
    this.#workflow = this.#kept = undefined
    this.#deletesInstance = false
    return this
  }

  /** For the host: the effects that the turn requested. */
  get workflow(): Workflow | undefined {
    return this.#workflow
  }

  /**
   * Makes a nested call: calls another actor, and resolves to its result. The target sees this actor as its caller, and
   * a call that would deadlock is refused.
   *
   * If this turn has an operation id, as jobs and durable calls do, a retry of the turn does not apply the call's write
   * again, and gets its first result. If that was too large to be stored, the error has the code `unreadable_answer`.
   * A job recognizes its calls by their arguments, or by the option `operationId`.
   */
  async call<T = unknown>(
    actor: string,
    action: string,
    argument?: unknown,
    options: NestedCallOptions = {},
  ): Promise<T> {
    const target = { ...this.#target(actor, action, options.template), system: options.system || this.self.system }
    if (!this.host) throw new TypeError('this turn has no host; run the handler with a TestActor')
    return (await this.host.call(this, target, action, argument, options)) as T
  }

  /**
   * Requests a one-way call, which starts after this turn is committed.
   *
   * @param options With `keep`, `delay` or `at`, the call is durable and survives restarts and node failures. `system`
   * names the target's system, if it is not this actor's.
   */
  effect(actor: string, action: string, argument?: unknown, options: SendTerms & { system?: string } = {}): void {
    const target = { ...this.#target(actor, action, options.template), system: options.system || this.self.system }
    const metadata = withoutIdentity(options.metadata, this.metadata)
    const request = invocation(target, action, argument, { ...options, metadata })
    const { effects } = this.#asked()
    if (effects.length === EFFECTS_MAX) {
      throw new RangeError(`at most ${EFFECTS_MAX} effects a turn; use a broadcast, or fan out in several steps`)
    }
    effects.push(create(SideEffectSchema, { request }))
  }

  /** Cancels the waiting call for `system` that has this `callId`, if this turn is committed and the call has not started. */
  cancelCall(callId: string, system = this.self.system): void {
    this.effect(this.self.name, 'crdtmesh.cancel-call', undefined, { callId, system })
  }

  /**
   * Submits a job after this turn is committed, and returns the job's id. See `mesh.submit`. Throws a RangeError if the
   * node would refuse the id, a duration or the priority.
   *
   * @param options `answers` names a reply action of this actor, which is called durably when the job has ended in any
   *   way. Its argument is the result, or `undefined` if `turn.jobError` is set.
   */
  submit(actor: string, action: string, argument?: unknown, options: JobOptions & { answers?: string } = {}): string {
    const metadata = jobMetadata({ ...options, metadata: withoutIdentity(options.metadata, this.metadata) })
    checkJobLimits(options)
    if (options.answers) metadata['crdtmesh.job-answers'] = options.answers
    const { template, at, delay = 0 } = options
    this.effect(actor, action, argument, {
      metadata,
      ...(template !== undefined && { template }),
      ...(at ? { at } : { delay }),
    })
    if (!this.#jobSeed || options.id) return metadata[JOB_METADATA] ?? ''
    const identify = (encoded: [string, Uint8Array]) => putBack(this, identityOf(argument, encoded))
    return nameJob(this.#asked().effects, this.#jobSeed, this.host?.aliases ?? {}, identify)
  }

  /**
   * Deletes this instance if the turn is committed: its state, its record, its timers and its subscriptions. The turn's
   * result and effects stay. The next call runs the init action, and creates a new instance.
   *
   * A retry of this call gets its first result, and never deletes a successor. The operation ids of earlier calls end
   * with the state, so their retries may run again.
   *
   * A waiting message, a job's reply or a client's schedule creates the instance again, unless its action finds the
   * initial state and calls `delete`.
   *
   * Throws unless the actor is an instance of a template with an `opaque` state.
   */
  delete(): void {
    if (this.hosted) checkDeletion(this.self, this.hosted, this.host?.action ?? '')
    this.#deletesInstance = true
  }

  /** For the host: whether the turn has called `delete`. */
  get deletesInstance(): boolean {
    return this.#deletesInstance
  }

  /** For the host: the options of a durable broadcast. */
  get kept(): { keepsBroadcast: boolean; answers: string; expiresMs: bigint } | undefined {
    return this.#kept
  }

  /**
   * Publishes a message to a topic of this system after this turn is committed. A turn can publish one message.
   *
   * @param options With `keep`, the message waits for actors and named subscriptions that are offline, and is
   *   redelivered until each has accepted it. `answers` names a reply action of this actor. There, `turn.caller` is the
   *   subscriber, and the metadata `crdtmesh.failure` says why the message became a dead letter.
   */
  broadcast(
    topic: string,
    message?: unknown,
    { expires, keep = expires !== undefined, answers = '', messageId = '' }: BroadcastOptions = {},
  ): void {
    if (!topic || this.#workflow?.broadcast) {
      throw new TypeError(
        `expected one broadcast a turn, with a topic, got ${JSON.stringify(topic)}; use effects for more`,
      )
    }
    if (answers && !keep) throw new TypeError('answers need keep: true')
    if (messageId && !answers) throw new TypeError('a messageId needs a reply action; set `answers`')
    const limit = BigInt(expires === undefined ? 0 : expiresMs(expires))
    const reply = messageId ? `${answers}\x1f${messageId}` : answers
    this.#kept = keep || limit ? { keepsBroadcast: true, answers: reply, expiresMs: limit } : undefined
    this.#asked().broadcast = create(BroadcastSchema, { channelGroup: topic, payload: anyOf(message) })
  }

  /** Passes a result to another actor of this system, whose result goes to the caller: `return turn.pipe(...)`. */
  pipe<T>(actor: string, action: string, result: T, options: { template?: string } = {}): T {
    this.#route('pipe', actor, action, options.template)
    return result
  }

  /** Forwards this call with its original argument to another actor: `return turn.forward(...)`. */
  forward(actor: string, action: string, options: { template?: string } = {}): undefined {
    this.#route('forward', actor, action, options.template)
  }

  #route(kind: 'pipe' | 'forward', actor: string, action: string, template: string | undefined): void {
    const { name, parent } = this.#target(actor, action, template)
    const value = { actor: name, actionName: action, registerRef: parent }
    this.#asked().routing = create(WorkflowSchema, { routing: { case: kind, value } }).routing
  }

  #target(name: string, action: string, template = ''): ActorName {
    if (!name || !action) {
      throw new TypeError(`expected the names of an actor and an action, got ${JSON.stringify([name, action])}`)
    }
    return { system: this.self.system, name, parent: template }
  }

  #asked(): Workflow {
    this.#workflow ??= create(WorkflowSchema)
    return this.#workflow
  }
}

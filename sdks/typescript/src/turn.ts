/** What a handler knows of its turn, and what it asks to be done behind it, in Spawn's messages. */
import { create } from '@bufbuild/protobuf'
import { type ActorName, fullName } from './handles.js'
import { anyOf, invocation, type SendTerms } from './invocations.js'
import { JOB_METADATA, type JobOptions, jobMetadata } from './jobs.js'
import type { ActorId } from './wire/spawn/actors/actor_pb.js'
import { BroadcastSchema, SideEffectSchema, type Workflow, WorkflowSchema } from './wire/spawn/actors/protocol_pb.js'

/** Each effect becomes a call of its own in a mailbox, which holds as many. */
const EFFECTS_MAX = 1_024

export interface BroadcastOptions {
  /** The message is not to be lost. */
  keep?: boolean
  /** An action of this actor that is told of answers. */
  answers?: string
  /** What `turn.messageId` is there, such as the number of an order. */
  messageId?: string
}

/**
 * One run of a handler. What it asks for begins when the turn is on disk, and not at all when the handler throws.
 *
 * To wait for the answer of another actor, call it as any client does: `await mesh.actor('shop/stock').sell(3)`.
 */
export class Turn {
  /** What the caller sent along. */
  readonly metadata: Readonly<Record<string, string>>
  /** The actor that called, such as `shop/cart`; `undefined` if none did. */
  readonly caller: string | undefined
  #workflow: Workflow | undefined
  #kept: { keepsBroadcast: boolean; answers: string } | undefined
  #aborter: AbortController | undefined // few handlers want one
  #isAborted = false

  constructor(
    private readonly self: ActorName,
    extra?: { metadata: Record<string, string>; caller?: ActorId | undefined },
    private readonly tell?: (fraction: number, text: string) => void,
    private readonly shutdown?: AbortSignal,
  ) {
    this.metadata = extra?.metadata ?? {}
    this.caller = extra?.caller?.name ? fullName(extra.caller) : undefined
  }

  /** The actor that runs, such as `shop/stock`. */
  get actor(): string {
    return fullName(this.self)
  }

  /**
   * Names what this call is to do, also when it is made again; empty for a call that is not repeated. Pass it on to whoever does a
   * thing once under a name, such as a bank.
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

  /** In an action that is told of answers: which message was answered, by the `messageId` that it was broadcast with. */
  get messageId(): string {
    return this.metadata['crdtmesh.message'] ?? ''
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
   * Tells who waits for a job how much of it is done, from 0 to 1, and what it is at. Other calls are told nothing. Call it as often
   * as you like.
   */
  progress(fraction: number, text = ''): void {
    if (!(fraction >= 0 && fraction <= 1)) throw new RangeError(`expected a fraction from 0 to 1, got ${fraction}`)
    this.tell?.(fraction, text)
  }

  /** For the host: nobody waits any more. */
  abort(): void {
    this.#isAborted = true
    this.#aborter?.abort()
  }

  /** For the host: what the turn asked for. */
  get workflow(): Workflow | undefined {
    return this.#workflow
  }

  /**
   * Calls an actor of this system when this turn has had its effect; nobody waits for the answer.
   *
   * @param options With `delay` or `at` the call is made later, and outlives nodes and restarts.
   */
  effect(actor: string, action: string, argument?: unknown, options: SendTerms = {}): void {
    const target = this.#target(actor, action, options.template)
    const request = invocation(target, action, argument, options)
    const { effects } = this.#asked()
    if (effects.length === EFFECTS_MAX) {
      throw new RangeError(`at most ${EFFECTS_MAX} effects a turn; use a broadcast, or fan out in several steps`)
    }
    effects.push(create(SideEffectSchema, { request }))
  }

  /** Cancels the waiting call of this system that has this `callId`, if this turn is committed and the call has not started. */
  cancelCall(callId: string): void {
    this.effect(this.self.name, 'crdtmesh.cancel-call', undefined, { callId })
  }

  /** Calls an action whose answer is kept, when this turn has had its effect: `mesh.submit`, as an effect. Gives the id of the job. */
  submit(actor: string, action: string, argument?: unknown, options: JobOptions = {}): string {
    const metadata = jobMetadata(options)
    const { template, at, delay = 0 } = options
    this.effect(actor, action, argument, {
      metadata,
      ...(template !== undefined && { template }),
      ...(at ? { at } : { delay }),
    })
    return metadata[JOB_METADATA] ?? ''
  }

  /** For the host: how the broadcast is kept. */
  get kept(): { keepsBroadcast: boolean; answers: string } | undefined {
    return this.#kept
  }

  /**
   * Sends a message to all that listen to a topic of this system, when this turn has had its effect; one for each turn.
   *
   * @param options With `keep` it waits for actors and named subscriptions that are away, and comes again to each until that one
   *   has taken it. `answers` names an action of this actor that is called with what each listener answers: `turn.caller` is the
   *   listener, and the metadata `crdtmesh.failure` says why it was given up.
   */
  broadcast(
    topic: string,
    message?: unknown,
    { keep = false, answers = '', messageId = '' }: BroadcastOptions = {},
  ): void {
    if (!topic || this.#workflow?.broadcast) {
      throw new TypeError(
        `expected one broadcast a turn, with a topic, got ${JSON.stringify(topic)}; use effects for more`,
      )
    }
    if (answers && !keep) throw new TypeError('answers need keep: true')
    if (messageId && !answers) throw new TypeError('a messageId needs a reply action; set `answers`')
    this.#kept = keep
      ? { keepsBroadcast: true, answers: messageId ? `${answers}\x1f${messageId}` : answers }
      : undefined
    this.#asked().broadcast = create(BroadcastSchema, { channelGroup: topic, payload: anyOf(message) })
  }

  /** Hands a result to another actor of this system, whose answer the caller gets: `return turn.pipe(...)`. */
  pipe<T>(actor: string, action: string, result: T, options: { template?: string } = {}): T {
    this.#route('pipe', actor, action, options.template)
    return result
  }

  /** Hands this call, with its argument as it came, to another actor: `return turn.forward(...)`. */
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

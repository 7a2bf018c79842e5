/** The client: calls of actors, state, and hosts. It is long because `Mesh` is the facade of the whole API. */

import { setTimeout as sleep } from 'node:timers/promises'
import {
  create,
  type DescMessage,
  type DescMethodUnary,
  type MessageInitShape,
  type MessageShape,
} from '@bufbuild/protobuf'
import { NodeSilent } from './activity.js'
import type { Hosted } from './actors.js'
import { Backoff } from './backoff.js'
import { afterStall } from './blocked.js'
import { type Call, Calls, decodeResult, encodeArgument } from './calls.js'
import { Connection } from './connection.js'
import type { Credentials } from './credentials.js'
import { expiresMs, milliseconds, TIMER_MS_MAX } from './durations.js'
import { Entries } from './entries.js'
import { defaultAddress } from './environment.js'
import { MeshError as Failure, MembersMissing, type MeshError, notApplied, Untrusted } from './errors.js'
import type { ActorName } from './handles.js'
import { actorKey } from './handles.js'
import { type HistoryEvent, type HistoryOptions, history } from './history.js'
import { Host } from './host.js'
import { anyOf, EXISTING, invocation, type SendTerms } from './invocations.js'
import { JOB_METADATA, JOB_NEW_METADATA, Job, type JobOptions, jobMetadata, patiently } from './jobs.js'
import { allKeptCalls, type KeptCall, keptCalls, type ScheduleOptions, schedule } from './kept.js'
import { LockReleases } from './lock-releases.js'
import { type Lock, type LockOptions, withLock } from './locks.js'
import { withoutIdentity } from './passed.js'
import { RecordStream, type RecordStreamOptions } from './record-streams.js'
import type { TableOptions } from './row-format.js'
import { waitForReplacement } from './silence.js'
import { StateEntry } from './state.js'
import { openStream, type Stream } from './stream.js'
import { type ConsumeOptions, consume, type KeptMessage, type Message, subscribe } from './subscribe.js'
import { Table } from './table.js'
import { runningCalls, withTrace } from './tracing.js'
import type { Transport } from './transport.js'
import type { Value } from './values.js'
import { Actors, type CallBatchSchema, PublishRequestSchema } from './wire/crdtmesh/v1/actors_pb.js'
import { Cluster } from './wire/crdtmesh/v1/cluster_pb.js'
import { State } from './wire/crdtmesh/v1/state_pb.js'
import { Streams } from './wire/crdtmesh/v1/streams_pb.js'
import { Tickets } from './wire/crdtmesh/v1/tickets_pb.js'
import type { InvocationRequest } from './wire/spawn/actors/protocol_pb.js'

/** The time that the client gets to fail over from a draining node before a unary call is retried. */
const LEAVING_MS = 20

/**
 * How often a unary call is resent after a node refused it for its store. The refusal may overtake the request to
 * leave, but a node that has no working peer sends none.
 */
const STORE_RESENDS_MAX = 10

const STORE_METADATA = 'crdtmesh.store'

export interface ConnectOptions extends Credentials {
  /**
   * `HOST:PORT`, `tls:HOST:PORT` or `unix:PATH` of the nodes. The client fails over to the next if it loses its node.
   */
  addresses?: string | readonly string[]
  /** Without `addresses`, connects to `CRDTMESH_ENDPOINT` if that is set, and not to `127.0.0.1:9980`. */
  fromEnvironment?: boolean
  /** The default timeout of a call, in seconds; 10 if not set. */
  timeout?: number
}

export interface CallOptions {
  /** In seconds. */
  timeout?: number
  /** Ends the wait for the result. The call may still take effect. */
  signal?: AbortSignal
  /**
   * An idempotency key. A retry with the same id, at the same node and within ten minutes, is not applied again. It
   * returns the first result. If that exceeded 8 KiB, it returns `undefined` and logs a warning. The id of another
   * action fails with `invalid_request`.
   */
  operationId?: string
  /** The actor's template; the instance is spawned if necessary. */
  template?: string
  /** If the instance does not exist, throws `Refused` with the reason `unknown_instance`. */
  existing?: boolean
  /** The node whose host must run the call. Not allowed for actors with opaque state. */
  node?: string
  /** Metadata for the handler or the node, such as `{ 'crdtmesh.write': 'majority' }`. */
  metadata?: Record<string, string>
}

export type LifecycleOptions = Pick<CallOptions, 'template' | 'timeout' | 'signal'>

export interface StoreOptions {
  /**
   * Makes the work durable, and waits until it is stored at this consistency level. With `'majority'`, it survives the
   * loss of the accepting node's disk.
   */
  write?: string
}

export interface SendOptions extends SendTerms, StoreOptions {
  /** How long to wait until the call is in the mailbox or on disk, in seconds. */
  timeout?: number
  signal?: AbortSignal
}

export interface TicketTerms {
  /** Lets its holder call these actors. */
  call?: boolean
  /** Lets it read their states. */
  read?: boolean
  /** Lets it write their states. */
  write?: boolean
  /** The lifetime in seconds: 300 by default, and at most an hour because it cannot be revoked singly. */
  ttl?: number
}

/** The actions of an actor as callers see them: each returns a promise. */
export type Remote<T> = {
  [K in keyof T]: T[K] extends (...values: infer A) => infer R ? (...values: A) => Promise<Awaited<R>> : never
}

// biome-ignore lint/suspicious/noExplicitAny: an actor of which no type is known answers with anything
type Untyped = Record<string, (argument?: unknown) => any>

/** Starts to connect, by default to the local node. Throws if an address, a credential file or the timeout is invalid. */
export function connect(options: ConnectOptions = {}): Mesh {
  return new Mesh(options)
}

export class Mesh implements Transport {
  readonly timeoutMs: number
  readonly nodes: readonly Connection[]
  /** For tables: the formats that the current connection has sent. */
  readonly declared = new Map<string, Map<string, string>>()
  readonly #calls: Calls
  readonly #waiting = new Set<() => void>()
  #current: Connection | undefined
  #stream: Stream<typeof CallBatchSchema> | undefined
  /** The node that responded when the current node had fallen silent, until it is tried. */
  #replacement: Connection | undefined
  #isScheduled = false
  #refusal: MeshError | undefined
  #absence = ''

  constructor({
    fromEnvironment,
    addresses = defaultAddress(fromEnvironment),
    timeout = 10,
    ...credentials
  }: ConnectOptions) {
    this.timeoutMs = milliseconds('timeout', timeout)
    this.nodes = [addresses].flat().map((address) => new Connection(address, credentials))
    if (!this.nodes.length) throw notApplied('not_connected', 'expected the address of a node, got none')
    const hasOther = this.nodes.length > 1 || this.nodes.some(({ isName }) => isName)
    this.#calls = new Calls(hasOther, () => this.#schedule())
    void this.#keepConnected()
  }

  /** Returns a proxy for an actor, such as `home/shopping`. Its actions are methods with one argument. */
  actor<T = Untyped>(path: string, options: CallOptions = {}): Remote<T> {
    const actor = actorAt(path, options)
    const call = (action: string) => (argument?: unknown) =>
      asClientCall(actor, action, argument, options, (own) => this.#call(actor, action, argument, own))
    // A proxy with a method `then` would be taken for a promise.
    return new Proxy(
      {},
      { get: (_, name) => (typeof name === 'symbol' || name === 'then' ? undefined : call(name)) },
    ) as Remote<T>
  }

  /**
   * Calls an action on every node that has a host of the actor. Resolves to each node's result or `MeshError`, by node
   * name. All calls share one deadline.
   */
  async everywhere<T = unknown>(
    path: string,
    action: string,
    argument?: unknown,
    options: Omit<CallOptions, 'node' | 'operationId'> = {},
  ): Promise<Record<string, T | MeshError>> {
    const [system, name] = split(path)
    const until = performance.now() + this.timeoutOf(options)
    const { actors } = await this.ask(Actors.method.list, { system }, options)
    const found = actors.find(({ id, otherNames }) => [id?.name, ...otherNames].includes(options.template ?? name))
    const nodes = [...(found?.nodes ?? []), ...(found?.lost ?? [])]
    if (!nodes.length) throw notApplied('unknown_actor', `no node has a host of actor ${path}`)
    const actor = { system, name, parent: options.template ?? '' }
    const ask = (node: string, own: CallOptions) =>
      this.#call(actor, action, argument, { ...own, node, timeout: (until - performance.now()) / 1_000 }).catch(
        (error) => error,
      )
    const askAll = (own: CallOptions) => Promise.all(nodes.map(async (node) => [node, await ask(node, own)]))
    return Object.fromEntries(await asClientCall(actor, action, argument, options, askAll))
  }

  /**
   * Makes a one-way call, and resolves when the call is in the actor's mailbox. With `keep`, `delay` or `at`, the call
   * is durable, and this resolves when it is on disk. The node that has the actor at the due time makes the call, and
   * it is retried if that node fails.
   */
  async send(path: string, action: string, argument?: unknown, options: SendOptions = {}): Promise<void> {
    return asClientCall(actorAt(path, options), action, argument, options, (own) =>
      this.#send(path, action, argument, own),
    )
  }

  async #send(path: string, action: string, argument: unknown, options: SendOptions): Promise<void> {
    const request = requestOf(path, action, argument, options)
    if (options.write) {
      request.metadata[STORE_METADATA] = options.write
      request.scheduledTo ||= 1n
    }
    await this.ask(Actors.method.invoke, request, options)
  }

  /**
   * Submits a job, and resolves when it is on disk:
   * `const job = await mesh.submit('media/render', 'encode', 'film.mov')`, then `await job.result()`.
   *
   * The actor must be stateless. The job runs concurrently with its other calls, for as long as it takes. If the host
   * is stopped or lost, the job starts again with the same id.
   */
  async submit<T = unknown>(
    path: string,
    action: string,
    argument?: unknown,
    options: JobOptions & StoreOptions = {},
  ): Promise<Job<T>> {
    const given = withoutIdentity(options.metadata, runningCalls()?.metadata)
    const metadata = withTrace(jobMetadata({ ...options, metadata: given }))
    if (options.write) metadata[STORE_METADATA] = options.write
    const { template, at, delay = at ? undefined : 0 } = options
    const request = requestOf(path, action, argument, {
      metadata,
      ...(template !== undefined && { template }),
      ...(at ? { at } : { delay: delay ?? 0 }),
    })
    // The id makes the submission idempotent, so it is retried after transient errors.
    const id = metadata[JOB_METADATA] ?? ''
    await patiently(this, 0, undefined, (node, left, mayHaveArrived) => {
      const isNew = !options.id && !mayHaveArrived
      request.metadata = isNew ? { ...metadata, [JOB_NEW_METADATA]: id } : metadata
      return node.unary(Actors.method.invoke, request, left)
    })
    return this.job<T>(id)
  }

  /** Creates an instance, so that later calls may leave out its template. It is idempotent. */
  async spawn(path: string, options: LifecycleOptions & { template: string }): Promise<void> {
    if (!options?.template)
      throw notApplied('invalid_request', `${path}: only an instance can be spawned; set template`)
    await this.ask(Actors.method.spawn, { actors: [actorAt(path, options)] }, options)
  }

  /**
   * Passivates an actor after its queued calls have run, and resolves to whether it was active on some node. Its state
   * stays, and its timers pause until its next call. It is idempotent. For operators.
   */
  async stop(path: string, options: LifecycleOptions = {}): Promise<boolean> {
    const { stopped } = await this.ask(Actors.method.stop, { actors: [actorAt(path, options)] }, options)
    return stopped[0] === true
  }

  /**
   * Deletes an actor's state and the record that it was spawned, and resolves to whether there was either. Concurrent
   * changes may survive, and delayed calls remain. It is idempotent. For operators.
   */
  async delete(path: string, options: LifecycleOptions = {}): Promise<boolean> {
    const { found } = await this.ask(Actors.method.delete, { actors: [actorAt(path, options)] }, options)
    return found[0] === true
  }

  /** Returns a handle for a job that any program has submitted. */
  job<T = unknown>(id: string): Job<T> {
    return new Job<T>(this, id)
  }

  /**
   * Yields the events of an actor that is declared with a history. All of them are confirmed by a majority:
   * `for await (const { place, value } of mesh.history('shop/ann'))`.
   */
  history<T = unknown>(path: string, options: HistoryOptions = {}): AsyncGenerator<HistoryEvent<T>, void> {
    return history<T>(this, ...split(path), options)
  }

  /**
   * Yields the messages that are published on a topic after this call:
   * `for await (const { value } of mesh.subscribe('shop/sold'))`.
   * Delivery is at most once: messages are missed while there is no connection.
   *
   * With a `name`, durable messages wait while no program reads, and are redelivered until they are accepted:
   * `for await (const message of mesh.subscribe('shop/orders', { name: 'billing' })) message.accept()`.
   * Such a subscription outlives the program, until `unsubscribe`. All programs that read the same name share its
   * messages. With `inOrder`, one of them gets one message at a time, in the order of publishing.
   */
  subscribe<T = unknown>(path: string, options: { name: string } & ConsumeOptions): AsyncGenerator<KeptMessage<T>, void>
  subscribe<T = unknown>(path: string, options?: { signal?: AbortSignal }): AsyncGenerator<Message<T>, void>
  subscribe<T>(path: string, { name, ...options }: { name?: string } & ConsumeOptions = {}) {
    return name ? consume<T>(this, ...split(path), name, options) : subscribe<T>(this, ...split(path), options.signal)
  }

  /** Creates a named subscription before its reader runs, so that durable messages wait. Resolves to false if it existed. */
  async createSubscription(path: string, name: string): Promise<boolean> {
    const [system, topic] = split(path)
    return (await this.ask(Actors.method.createSubscription, { system, topic, name })).created
  }

  /** Deletes a named subscription and its backlog. Resolves to whether it existed. */
  async unsubscribe(path: string, name: string): Promise<boolean> {
    const [system, topic] = split(path)
    return (await this.ask(Actors.method.unsubscribe, { system, topic, name })).found
  }

  /**
   * Publishes a message to all subscribers of a topic, such as `shop/orders`.
   *
   * @param options With `keep`, the message is durable: it is on disk when this resolves, and waits for actors and
   *   named subscriptions that are offline. `expires` makes it durable too, and no delivery starts more than that many
   *   seconds later.
   */
  async publish(
    path: string,
    message?: unknown,
    { keep = false, expires, write = '' }: { keep?: boolean; expires?: number } & StoreOptions = {},
  ): Promise<void> {
    const [system, topic] = split(path)
    const { value } = anyOf(message)
    const { traceparent = '', tracestate = '' } = withTrace()
    await this.ask(
      Actors.method.publish,
      create(PublishRequestSchema, {
        system,
        topic,
        keep: keep || write !== '',
        expiresMs: BigInt(expires === undefined ? 0 : expiresMs(expires)),
        write,
        traceparent,
        tracestate,
        ...(value && { value }),
      }),
    )
  }

  /** Lists the dead letters of the last week, followed by the calls that are due next, up to 1,000 in total. */
  keptCalls(): Promise<KeptCall[]> {
    return keptCalls(this)
  }

  /** Like `keptCalls` without a limit, and in no particular order. */
  allKeptCalls(): Promise<KeptCall[]> {
    return allKeptCalls(this)
  }

  /** Retries dead letters with their original operation ids. Resolves to whether each existed. For operators. */
  async retryCalls(...ids: string[]): Promise<boolean[]> {
    return (await this.ask(Actors.method.retryCalls, { ids })).found
  }

  /**
   * Cancels the waiting call of a system that was sent with this `callId`. Resolves to false if the call has started, has ended or
   * never existed. During a partition, an unreachable node may still run the call.
   */
  async cancelCall(system: string, callId: string): Promise<boolean> {
    return (await this.ask(Actors.method.cancelCall, { system, callId })).cancelled
  }

  /** Removes waiting calls, dead letters and schedules. Resolves to whether each existed. For operators. */
  async dropCalls(...ids: string[]): Promise<boolean[]> {
    return (await this.ask(Actors.method.dropCalls, { ids })).found
  }

  /**
   * Schedules an action by a cron expression, once in the mesh, until it is dropped. Resolves to the first due time:
   * `mesh.schedule('shop/report', 'send', undefined, { cron: '0 6 * * *', zone: 'Europe/Berlin' })`. For operators.
   */
  schedule(path: string, action: string, argument: unknown, options: ScheduleOptions): Promise<Date> {
    return schedule(this, split(path), action, argument, options)
  }

  /** The entry under a key, such as `home/visits`; an actor's state is the entry under its name. */
  state(path: string): StateEntry {
    return new StateEntry(this, ...split(path))
  }

  /** An append-only stream of records, such as `farm/soil`, which every node accepts even while it is offline. */
  stream<T = Value>(path: string, options: RecordStreamOptions = {}): RecordStream<T> {
    return new RecordStream(this, ...split(path), options)
  }

  /** A table of rows whose fields merge: `mesh.table('farm/trees', { of: { id: '', height: 0 } })`. */
  table<T extends object>(path: string, options: TableOptions<T>): Table<T> {
    return new Table(this, ...split(path), options)
  }

  /** The entries of a system (`shop`), or those with a key prefix (`shop/stock/`), to list or to watch. */
  entries<T = Value>(path: string): Entries<T> {
    const [system, ...prefix] = path.split('/')
    if (!system) throw new TypeError(`expected SYSTEM or SYSTEM/PREFIX, got ${JSON.stringify(path)}`)
    return new Entries(this, system, prefix.join('/'))
  }

  /**
   * Runs `work` while holding a distributed lock:
   * `await mesh.lock('home/stocktaking', async ({ token, signal }) => { ... })`.
   *
   * Rejects with the code `lock_taken` if the lock did not become free in time, and `lock_lost` if it was lost while
   * `work` ran.
   */
  lock<T>(path: string, work: (lock: Lock) => T | Promise<T>, options: LockOptions = {}): Promise<T> {
    const [system, name] = split(path)
    return withLock(new StateEntry(this, system, `lock/${name}`), work, options)
  }

  /**
   * Issues an access ticket for a browser client, which every node accepts as a bearer token. It cannot grant more than
   * this client's own permissions.
   *
   * @param keys Patterns of `SYSTEM/KEY`, such as `shop/*`. The key of an actor is its name, that of an instance
   *   `TEMPLATE/NAME`.
   */
  async ticket(keys: string | readonly string[], { ttl = 0, ...rights }: TicketTerms): Promise<string> {
    return (await this.ask(Tickets.method.issue, { keys: [keys].flat(), ...rights, ttlS: Math.ceil(ttl) })).ticket
  }

  /**
   * Waits until the connected node has the writes that each member, voter or not, had at the call.
   *
   * @throws {MembersMissing} The timeout has passed.
   */
  async sync(options: Pick<CallOptions, 'timeout' | 'signal'> = {}): Promise<void> {
    const { complete, problem, missing } = await this.ask(Cluster.method.sync, {}, options)
    if (complete) return
    const members = missing.map(({ name, heardAtMs }) => ({
      name,
      heardAt: heardAtMs ? new Date(Number(heardAtMs)) : undefined,
    }))
    throw new MembersMissing(problem, members)
  }

  /**
   * Hosts actors of a system, and resolves when the node has accepted them. The host then reconnects automatically,
   * until `host.leave()` ends it.
   */
  async serve(system: string, ...actors: Hosted[]): Promise<Host> {
    const host = new Host(this, system, actors)
    await host.accepted
    return host
  }

  /** Closes the connection. Calls in flight fail. Await `host.leave()` first, or the node reports a vanished host. */
  close(): void {
    this.#end(notApplied('not_connected', 'the client was closed'))
  }

  /** How long a call waits, in milliseconds. */
  timeoutOf({ timeout }: { timeout?: number | undefined }): number {
    return timeout === undefined ? this.timeoutMs : milliseconds('timeout', timeout)
  }

  /** Set when the client has stopped connecting, with the reason. */
  get refusal(): MeshError | undefined {
    return this.#refusal
  }

  /** Returns the connected node, and waits if there is none. */
  async node(timeoutMs = Number.POSITIVE_INFINITY, signal?: AbortSignal): Promise<Connection> {
    const until = performance.now() + timeoutMs
    while (!this.#current) {
      if (this.#refusal) throw this.#refusal
      const left = until - performance.now()
      if (left <= 0 || signal?.aborted) {
        throw notApplied('not_connected', `no node answers at ${this.#addresses}${this.#absence}`)
      }
      await new Promise<void>((resolve) => {
        const go = () => {
          clearTimeout(timer)
          signal?.removeEventListener('abort', go)
          this.#waiting.delete(go)
          resolve()
        }
        const timer = setTimeout(go, Math.min(left, TIMER_MS_MAX))
        signal?.addEventListener('abort', go)
        this.#waiting.add(go)
      })
    }
    return this.#current
  }

  /**
   * Makes a unary call. It is retried at the next node if a node that is draining or cannot write rejects it, or if it
   * reads a silent node.
   */
  async ask<I extends DescMessage, O extends DescMessage>(
    method: DescMethodUnary<I, O>,
    request: MessageInitShape<I>,
    options: Pick<CallOptions, 'timeout' | 'signal'> = {},
  ): Promise<MessageShape<O>> {
    const until = performance.now() + this.timeoutOf(options)
    for (let storeResends = 0; ;) {
      const node = await this.node(until - performance.now(), options.signal)
      try {
        const askedAt = performance.now()
        const answer = await node.unary(method, request, until - askedAt, options.signal)
        LockReleases.of(this).recordAnswer(askedAt)
        return answer
      } catch (reason) {
        const { get, list, select, awaitSelect } = State.method
        const isRead = [get, list, select, awaitSelect, Streams.method.read].includes(method as never)
        if (isRead && reason instanceof NodeSilent) continue
        const refusal = reason instanceof Failure && reason.outcome === 'not_applied' ? reason.code : ''
        if (refusal === 'storage_failed') storeResends++
        const isForNext = refusal === 'draining' || (refusal === 'storage_failed' && storeResends <= STORE_RESENDS_MAX)
        if (!isForNext || !this.#calls.hasOther || performance.now() + LEAVING_MS >= until) throw reason
      }
      await sleep(LEAVING_MS)
    }
  }

  /** Returns the node whose address follows that of `node`, which defaults to the connected node. */
  after(node = this.#current): Connection {
    const next = node ? this.nodes.indexOf(node) + 1 : 0
    return this.nodes[next % this.nodes.length] as Connection
  }

  get #addresses(): string {
    return this.nodes.map((node) => node.address).join(', ')
  }

  async #call(actor: ActorName, action: string, argument: unknown, options: CallOptions): Promise<unknown> {
    if (this.#refusal) throw this.#refusal
    const [typeUrl, payload] = encodeArgument(action, argument)
    const { operationId, node, existing, signal } = options
    const metadata = {
      ...withTrace(options.metadata),
      ...(existing && EXISTING),
      ...(node && { 'crdtmesh.node': node }),
      ...(operationId && { 'crdtmesh.operation': operationId }),
    }
    const timeoutMs = this.timeoutOf(options)
    const reply = await this.invoke({ actor, action, typeUrl, payload, metadata, timeoutMs, signal, wantsJson: true })
    return decodeResult(action, ...reply)
  }

  /** For the SDK: makes an encoded call. */
  invoke(call: Call): Promise<[string, Uint8Array]> {
    const send = () => (this.#refusal ? Promise.reject(this.#refusal) : this.#calls.do(call))
    return afterStall()?.then(send) ?? send()
  }

  /** Schedules a write for the next tick, so that calls that are made together share one message. */
  #schedule(): void {
    if (this.#isScheduled || !this.#stream) return
    this.#isScheduled = true
    process.nextTick(async () => {
      const stream = this.#stream
      for (let batch = stream && this.#calls.takeBatch(); batch; batch = this.#calls.takeBatch()) {
        await stream?.send(batch)
        if (stream !== this.#stream) break
      }
      this.#isScheduled = false
      if (stream !== this.#stream) this.#schedule()
    })
  }

  async #keepConnected(): Promise<void> {
    const backoff = new Backoff()
    let refusals = 0
    for (let attempt = 0; !this.#refusal; attempt++) {
      const node = this.nodes[attempt % this.nodes.length] as Connection
      if (this.#replacement && this.#replacement !== node) continue
      this.#replacement = undefined
      const served = new AbortController()
      void this.#replaceIfSilent(node, served.signal)
      const hasServed = await this.#serve(node).catch((error) => {
        this.#calls.streamLost(error.message)
        this.#absence = `: ${error.message}`
        // Only rejections in the first round are final. Later ones may be due to a rolling upgrade, or to a rotation
        // of certificates.
        const isRejection = error instanceof Untrusted || ['old_node', 'forbidden'].includes(error.code)
        if (isRejection && refusals === attempt) refusals++
        if (refusals === this.nodes.length) this.#end(error)
        return false
      })
      served.abort()
      if (hasServed || this.#replacement) backoff.reset()
      else if ((attempt + 1) % this.nodes.length === 0) await sleep(backoff.next())
    }
  }

  async #replaceIfSilent(node: Connection, stop: AbortSignal): Promise<void> {
    const other = await waitForReplacement(node, this.nodes, () => this.#calls.areAwaited, stop)
    if (!other || stop.aborted) return
    this.#replacement = other
    this.#stream?.cancel()
    this.#stream = this.#current = undefined
    node.activity.abandon()
  }

  /**
   * Sends calls to a node until the stream ends. Returns whether the node replied and is not shutting down. Throws if
   * the stream cannot be opened.
   */
  async #serve(node: Connection): Promise<boolean> {
    let hasServed = false
    await node.prepare(this.timeoutMs)
    const stream = await openStream(node, Actors.method.invokeStream, (batch) => {
      node.activity.responses++
      hasServed = !this.#calls.receive(batch)
      if (hasServed) return
      if (this.#calls.dismissal !== undefined) node.abandonSoon()
      node.renew() // reconnect after a backoff, because the name may still resolve to this node
      stream.cancel()
    })
    if (this.#refusal || this.#replacement) stream.cancel()
    this.#stream = stream
    this.#current = node
    this.#calls.streamOpened()
    for (const go of this.#waiting) go()
    this.#schedule()
    const end = await stream.ended
    this.#stream = this.#current = undefined
    this.declared.clear()
    this.#calls.streamLost((this.#replacement ? new NodeSilent() : end).message)
    return hasServed
  }

  #end(refusal: MeshError): void {
    this.#refusal ??= refusal
    this.#stream?.cancel()
    this.#calls.close(refusal)
    for (const go of this.#waiting) go()
    for (const node of this.nodes) node.close()
  }
}

/** Makes a call with the options that it needs if a handler is making it; see `ClientCalls`. */
function asClientCall<T, Options extends Pick<CallOptions, 'metadata'>>(
  actor: ActorName,
  action: string,
  argument: unknown,
  options: Options,
  call: (options: Options) => Promise<T>,
): Promise<T> {
  const calls = runningCalls()
  if (!calls || !options.metadata) return call(options)
  const payloadOf = () => encodeArgument(action, argument)[1]
  return calls.make(options.metadata, actorKey(actor), action, payloadOf, (metadata) => call({ ...options, metadata }))
}

function requestOf(path: string, action: string, argument: unknown, options: SendTerms): InvocationRequest {
  const actor = actorAt(path, options)
  const metadata = withTrace(options.metadata)
  try {
    return invocation(actor, action, argument, { ...options, metadata })
  } catch (reason) {
    throw notApplied('invalid_request', `the call of ${action}: ${(reason as Error).message}`)
  }
}

function actorAt(path: string, { template }: { template?: string }): ActorName {
  const [system, name] = split(path)
  return { system, name, parent: template ?? '' }
}

function split(path: string): [system: string, name: string] {
  const slash = path.indexOf('/')
  if (slash <= 0 || slash === path.length - 1) {
    throw new TypeError(`expected SYSTEM/NAME, got ${JSON.stringify(path)}; for example home/shopping`)
  }
  return [path.slice(0, slash), path.slice(slash + 1)]
}

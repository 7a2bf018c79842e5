// Types of mesh.js. `crdtmesh pages script DIR` writes the current version of both files.

/** Why a call or a watch has failed. */
export interface Failure {
  /** Such as `handler_error`, `forbidden` or `connection_lost`. */
  code: string
  /** With `unknown`, the action may have run. */
  outcome: 'not_applied' | 'unknown'
  /** Of an action's errors, only a `Refused` keeps its text. */
  message: string
  /** Whether the cause is the state of the mesh, and not the call. */
  transient: boolean
  /** The reason and the values of a `Refused`. */
  reason?: string
  values?: Record<string, unknown>
}

/** A call in the queue. */
export interface QueuedCall {
  /** What `send` has resolved to, and the handler's operation id. */
  id: string
  action: string
  argument: unknown
}

export interface FailedCall extends QueuedCall {
  error: Failure
}

export interface BrokenWatch {
  action: string
  argument: unknown
  error: Failure
}

export interface Status {
  /** `signed out`: there is no sign-in, or every reachable node refuses it. The queue stays. */
  state: 'connecting' | 'live' | 'offline' | 'signed out'
  /** Who is signed in, to which `SYSTEM/TEMPLATE`, and until when. Also known offline. */
  holder: string | undefined
  template: string | undefined
  expires: Date | undefined
  /** The node in use, whether it has a majority, and the members that it cannot reach. */
  node: string | undefined
  hasMajority: boolean
  missing: string[]
  /** The calls that no node has confirmed yet, in order. */
  unsent: QueuedCall[]
  /** The calls that wait for `retry` or `dismiss`. */
  failed: FailedCall[]
  /** The watches that have failed. They are opened again with the next connection. */
  broken: BrokenWatch[]
  /** Whether a new release of the page is in the browser's cache, so that a reload shows it. */
  update: boolean
}

/** The rejection of `call`, `send`, `retry` and `signIn`. */
export class MeshError extends Error implements Failure {
  constructor(failure: Failure)
  code: string
  outcome: 'not_applied' | 'unknown'
  transient: boolean
  reason?: string
  values?: Record<string, unknown>
}

type Untyped = Record<string, (argument?: unknown) => Promise<unknown> & AsyncIterable<unknown>>
type Returning<A, R> = { [K in keyof A]: A[K] extends (argument: never) => R ? K : never }[keyof A] & string
type Argument<F> = F extends (...all: infer P) => unknown
  ? P extends []
    ? null | undefined
    : P extends [unknown]
      ? P[0]
      : P[0] | null
  : never
type Arguments<F, Rest extends unknown[]> =
  undefined extends Argument<F> ? [argument?: Argument<F>, ...Partial<Rest>] : [Argument<F>, ...Partial<Rest>]
type Result<F> = F extends (argument: never) => Promise<infer R> ? R : never
type Value<F> = F extends (argument: never) => AsyncIterable<infer V> ? V : never

export interface SendOptions {
  /** Retry at any node if the outcome is unknown. Set it only if the handler may run twice with one operation id. */
  idempotent?: boolean
}

/** The page's connection to its holder's actor, whose actions are `A`. */
export interface Mesh<A = Untyped> {
  /** Calls `listener` with the status soon, and after each change. Returns the cancellation. */
  onstatus(listener: (status: Status) => void): () => void

  /**
   * Queues a call, and resolves to its id once it is on this device's disk. Calls leave one at a time, in order.
   * Rejects if nothing listens to the status, the queue has 1,000 calls, or the call exceeds 1 MiB.
   */
  send<K extends Returning<A, Promise<unknown>>>(action: K, ...rest: Arguments<A[K], [SendOptions]>): Promise<string>

  /** Makes a call now, ahead of the queue, and resolves to its result. It is neither stored nor repeated. */
  call<K extends Returning<A, Promise<unknown>>>(action: K, ...rest: Arguments<A[K], []>): Promise<Result<A[K]>>

  /** Calls `show` with each value of an action that yields, beginning with the stored one. Returns the cancellation. */
  watch<K extends Returning<A, AsyncIterable<unknown>>>(
    action: K,
    argument: Argument<A[K]>,
    show: (value: Value<A[K]>) => void,
  ): () => void

  /** Puts a failed call at the end of the queue, with the same id. Rejects if another holder has made it. */
  retry(call: FailedCall): Promise<void>

  /** Deletes a failed call. */
  dismiss(call: FailedCall): Promise<void>

  /** Signs in with a link that the user has pasted. Rejects, and changes nothing, if no node accepts it now. */
  signIn(link: string): Promise<void>
}

/**
 * Opens the page's storage, takes a link from the page's address, and connects in the background.
 * `A` is an instance in the output of `crdtmesh types`, as in `connect<Inn['waiter/me']>()`.
 */
export function connect<A = Untyped>(): Promise<Mesh<A>>

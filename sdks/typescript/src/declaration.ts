/** What an actor declares. Modules that a `Turn` uses import this, because the handlers of `Hosted` take a `Turn`. */

import type { ActionTypes } from './action-types.js'
import type { Retry } from './retry.js'

/** An actor's definition, without the types of its state and its handlers. */
export interface Declaration {
  readonly name: string
  readonly State: new () => object
  readonly handlers: Readonly<Record<string, object>>
  readonly options: ActorOptions
}

export interface ActorOptions {
  /** Makes it a template, whose instances have names and states of their own. */
  template?: boolean
  /**
   * Gives each node that hosts the actor one instance, which never moves. Its timers, schedules and durable calls need
   * no majority. Callers select it with `node`. An opaque state is written at the level `local`. The node refuses `ttl`,
   * `concurrent`, `limits` and `rates`.
   */
  perNode?: boolean
  /**
   * Lets the calls of a `Stateless` actor overlap. This host runs up to this many at once, for all actions and
   * instances together; `true` means 256, and the maximum is 4,096. A call runs at the node that received it, if that
   * node has a host. Actions in `inOrder` still take one call at a time.
   */
  concurrent?: boolean | number
  /**
   * An instance of a template is deleted once its state has not changed for this many seconds. Not for `Stateless` and
   * `BoundedCounter`.
   */
  ttl?: number
  /**
   * The consistency level that a turn's changes reach before its caller gets the reply: `local`, `to(n)`, `majority` or
   * `all`. The default is `majority` for an opaque state, and `local` for a CRDT.
   */
  write?: string
  /**
   * Earlier names of the actor. It keeps its state, instances, timers and queued work, and callers may use any of its
   * names, even after a rollback.
   */
  was?: string | string[]
  /** Earlier names of actions, which keep working for callers and for queued work: `{ put: 'add' }`. */
  actionsWere?: Record<string, string | string[]>
  /**
   * Actions that the node calls periodically, without an argument, once the actor is active, with their periods in
   * seconds: `{ tick: 0.5 }`. A call is skipped while the previous call is still running.
   */
  timers?: Record<string, number>
  /**
   * Actions that run on a cron schedule, once in the mesh, with an optional time zone (UTC by default): `{ report: ['0
   * 6 * * *', 'Europe/Berlin'] }`. With a third item, no attempt starts more than that many seconds after an
   * occurrence.
   */
  crons?: Record<string, [times: string, zone?: string, expires?: number]>
  /** Subscriptions, from topic to action: `{ sold: 'count' }`; see `Turn.broadcast`. */
  listens?: Record<string, string>
  /** Actions that get durable messages one at a time, in the order in which each node published them. */
  inOrder?: string[]
  /**
   * Actions that read a contract's stream of requests themselves. Their argument is an `AsyncIterable` of the requests.
   * Any other action is called once for each request.
   */
  readsRequests?: string[]
  /** The most durable messages that this host holds for the actor, including the running one; by default and at most 64. */
  prefetch?: number
  /** How many jobs of an action this host runs at once, 16 by default: `{ encode: 2 }`. */
  limits?: Record<string, number>
  /**
   * How often the jobs of an action start in the whole cluster, retries included: `{ send: '5/s' }`, or `100/m`,
   * `1000/h`, `20/d` or `1/10s`. Starts are spread evenly. In a partition each side may use the whole rate.
   */
  rates?: Record<string, string>
  /**
   * The calls, jobs and messages that the init action and `resolve` request are run. Without it, such a request fails
   * the actor's calls. The init action runs at each activation, and two nodes may resolve the same conflict.
   */
  initEffects?: boolean
  /** Retry policies, by action: `{ charge: { attempts: 5, backoff: 1, maxBackoff: 300 } }`. */
  retries?: Record<string, Retry>
  /**
   * JSON Schemas of the actions' arguments and results: `{ count: { argument: { type: 'integer' } } }`. The web UI
   * builds forms from them, and they appear in the OpenAPI document.
   */
  schemas?: Record<string, ActionTypes>
}

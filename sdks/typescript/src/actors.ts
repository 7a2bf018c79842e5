/** What a program hosts. */
import { Opaque } from './opaque.js'
import { type Retry, retryTag } from './retry.js'
import type { ActionTypes } from './schemas.js'
import { Replicated } from './states.js'
import type { Turn } from './turn.js'

/** The state of an actor that has none. */
export class Stateless {}

export type AnyState = Replicated | Opaque<unknown> | Stateless

// biome-ignore lint/suspicious/noExplicitAny: the argument is what the handler says; what comes is the caller's JSON
type Handler<S> = (state: S, argument: any, turn: Turn) => unknown

export interface Hosted {
  readonly name: string
  readonly State: new () => AnyState
  readonly handlers: Readonly<Record<string, Handler<never>>>
  readonly options: ActorOptions
}

export interface ActorOptions {
  /** Makes it a template, whose instances have names and states of their own. */
  template?: boolean
  /**
   * Actions that the node calls again and again, without argument, once the actor is active, and after how many seconds
   * each: `{ tick: 0.5 }`. A call is left out while the one before it is under way.
   */
  timers?: Record<string, number>
  /**
   * Actions that are called at the times of a cron expression, once in the mesh, and the zone of whose clock it speaks, UTC
   * if left out: `{ report: ['0 6 * * *', 'Europe/Berlin'] }`.
   */
  crons?: Record<string, [times: string, zone?: string]>
  /** Topics, and the action that the messages of each run: `{ sold: 'count' }`; see `Turn.broadcast`. */
  listens?: Record<string, string>
  /** Actions that get kept messages one after the other, those of one node as they were published. */
  inOrder?: string[]
  /** Retry policies, by action: `{ charge: { attempts: 5, backoff: 1, maxBackoff: 300 } }`. */
  retries?: Record<string, Retry>
  /**
   * What actions take and give, as JSON Schemas: `{ count: { argument: { type: 'integer' } } }`. The mesh's page makes forms
   * of them, and its OpenAPI document has them.
   */
  schemas?: Record<string, ActionTypes>
}

const PERIOD_MS_MAX = 2 ** 31 - 1 // what the wire has room for

/**
 * Defines an actor: `actor('visits', PNCounter, { count(state, n = 1) { state.increment(n); return state.value } })`.
 *
 * Turns of one actor run one after another on each node. A handler may be async; the others of its actor wait for it. One
 * that throws leaves nothing, and its caller gets the words.
 *
 * @param State `PNCounter`, `GCounter`, `ORSet`, `LWWRegister`, `LWWMap`, `EWFlag`, `opaque(...)` or `Stateless`, with the
 *   type of what it holds: `ORSet<string>`.
 */
export function actor<S extends AnyState>(
  name: string,
  State: new () => S,
  handlers: Record<string, Handler<S>>,
  options: ActorOptions = {},
): Hosted {
  const { timers = {}, crons = {}, listens = {}, schemas = {}, retries = {} } = options
  retryTag(retries)
  for (const action of [
    ...Object.keys(timers),
    ...Object.keys(crons),
    ...Object.values(listens),
    ...Object.keys(schemas),
    ...Object.keys(retries),
  ]) {
    if (!Object.hasOwn(handlers, action)) throw new TypeError(`actor ${name} has no action ${JSON.stringify(action)}`)
  }
  for (const [action, period] of Object.entries(timers)) {
    if (!(period >= 0.001 && period * 1_000 <= PERIOD_MS_MAX)) {
      throw new RangeError(`timer ${action}: expected 0.001 to ${PERIOD_MS_MAX / 1_000} s, got ${period}`)
    }
  }
  return { name, State, handlers, options }
}

export function stateType(state: AnyState): string {
  if (state instanceof Replicated) return `crdtmesh.v1.${state.typeName}`
  return state instanceof Opaque ? 'JSON' : ''
}

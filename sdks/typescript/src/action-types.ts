/** The declared types of an action. */

/**
 * The argument and result of an action. An argument that contradicts its schema causes a warning, and still runs; use
 * `validated` to refuse it. Queued work with a field that `properties` lacks and no handler names waits for another
 * release, unless `additionalProperties` allows it.
 */
export interface ActionTypes {
  /** JSON Schema of the argument; `null` for none. By default, it comes from the handler's validator or source. */
  argument?: object | null
  /** JSON Schema of the answer; `null` for none. */
  answer?: object | null
  /** A one-line description of the action. */
  summary?: string
}

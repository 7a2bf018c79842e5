/** The declared types of an action. */

/**
 * The argument and result of an action. Calls are not validated against these schemas, but queued work with a field
 * that `properties` lacks and no handler names waits for another release, unless `additionalProperties` allows it.
 */
export interface ActionTypes {
  /** JSON Schema of the argument; `null` for none. By default, it is inferred from the handler's source. */
  argument?: object | null
  /** JSON Schema of the answer; `null` for none. */
  answer?: object | null
  /** A one-line description of the action. */
  summary?: string
}

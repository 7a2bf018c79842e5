/** `StatusError`, with which a handler returns a gRPC status to the callers of a contract. */

/** The gRPC status codes in numeric order, starting at 1. */
const CODES = [
  'cancelled',
  'unknown',
  'invalid_argument',
  'deadline_exceeded',
  'not_found',
  'already_exists',
  'permission_denied',
  'resource_exhausted',
  'failed_precondition',
  'aborted',
  'out_of_range',
  'unimplemented',
  'internal',
  'unavailable',
  'data_loss',
  'unauthenticated',
] as const

export type StatusCode = (typeof CODES)[number]

/**
 * An error with a gRPC status, for the callers of a contract (your `.proto` service):
 * `throw new StatusError('not_found', name)`. Like any error, it rolls the turn back. A caller that does not use the
 * contract gets a `handler_error` with the code as its `grpcStatus`.
 */
export class StatusError extends Error {
  override readonly name = 'StatusError'
  /** The code as gRPC numbers it. */
  readonly number: number

  constructor(
    readonly code: StatusCode,
    message = '',
  ) {
    super(message)
    this.number = CODES.indexOf(code) + 1
    if (!this.number) throw new RangeError(`expected one of the codes ${CODES.join(', ')}, got ${JSON.stringify(code)}`)
  }
}

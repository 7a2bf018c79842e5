/** What became of a call that failed. */
import { Code, ConnectError } from '@connectrpc/connect'
import { ErrorCode, Outcome as WireOutcome } from './wire/crdtmesh/v1/values_pb.js'

/** `not_applied`: nothing was changed, a retry is safe. `unknown`: the call may have had its effect, or still get it. */
export type Outcome = 'not_applied' | 'unknown'

/** Says why a call failed, and what became of it. */
export class MeshError extends Error {
  override readonly name = 'MeshError'
  /**
   * @param code The node's reason, such as `handler_error`; or one of this side: `not_connected`, `connection_lost`,
   *   `cancelled`, `invalid_request`, `unreadable_answer`, `old_node`.
   * @param outcome Retry what is `unknown` with an operation id.
   * @param token What a later read in the same session waits for, to see what the call may have done.
   */
  constructor(
    readonly code: string,
    readonly outcome: Outcome,
    message: string,
    readonly token = '',
  ) {
    super(message)
  }
}

/** The node knows no job with this id: it was never submitted, or its result has expired. */
export class UnknownJob extends MeshError {
  constructor(message: string) {
    super('invalid_request', 'not_applied', message)
  }
}

const REFUSAL_CHARS_MAX = 1_024 // what a node passes on

/**
 * An action refuses a call by intent: its caller can tell the reason from that of a bug.
 *
 *     throw new Refused('sold_out', 'only 3 left', { left: 3 })
 */
export class Refused extends MeshError {
  /** Reason and values as they travel. */
  readonly refusal: string
  /**
   * @param reason A word for programs.
   * @param message For people; the reason if it is empty.
   * @param values What else programs may want to know: anything that JSON has, 900 characters in all.
   * @param told How the node tells it; a handler leaves this out.
   */
  constructor(
    readonly reason: string,
    message = '',
    readonly values: Readonly<Record<string, unknown>> = {},
    told: { code: string; outcome: Outcome } = { code: 'handler_error', outcome: 'not_applied' },
  ) {
    super(told.code, told.outcome, message || reason)
    // Trailers are of ASCII.
    this.refusal = JSON.stringify({ reason, values }).replace(
      /[\u007f-\uffff]/g,
      (sign) => `\\u${sign.charCodeAt(0).toString(16).padStart(4, '0')}`,
    )
    if (this.refusal.length > REFUSAL_CHARS_MAX) {
      throw new RangeError(`${reason}: reason and values of at most ${REFUSAL_CHARS_MAX} characters expected`)
    }
  }
}

function errorOf(code: string, outcome: Outcome, message: string, refusal: string, token = ''): MeshError {
  if (!refusal) return new MeshError(code, outcome, message, token)
  const { reason, values } = JSON.parse(refusal) as { reason: string; values: Record<string, unknown> }
  return new Refused(reason, message, values, { code, outcome })
}

/** Whether the call behind an error may have had its effect. */
export function mayHaveHappened(error: unknown): boolean {
  return !(error instanceof MeshError && error.outcome === 'not_applied')
}

export function notApplied(code: string, message: string): MeshError {
  return new MeshError(code, 'not_applied', message)
}

export function failureOf(code: ErrorCode, outcome: WireOutcome, message: string, refusal: string): MeshError {
  const name = (ErrorCode[code] ?? 'unspecified').replace('ERROR_CODE_', '').toLowerCase()
  return errorOf(name, outcome === WireOutcome.NOT_APPLIED ? 'not_applied' : 'unknown', message, refusal)
}

/** Translates how a gRPC call ended. The node's own words are in its trailing metadata; without them gRPC gave up. */
export function statusError(reason: unknown): MeshError {
  if (reason instanceof MeshError) return reason
  const status = ConnectError.from(reason)
  const code = status.metadata.get('crdtmesh-error')
  if (code) return trailerError(code, status.metadata, status.rawMessage)
  switch (status.code) {
    case Code.DeadlineExceeded:
      return new MeshError('timeout', 'unknown', 'the node did not answer in time')
    case Code.Unimplemented:
    case Code.InvalidArgument:
      return notApplied('invalid_request', status.rawMessage)
    case Code.Unauthenticated:
    case Code.PermissionDenied:
      return notApplied('forbidden', status.rawMessage)
  }
  const isUnsent = /ECONNREFUSED|ENOENT|EHOSTUNREACH|ENOTFOUND/.test(`${status.message} ${String(status.cause)}`)
  return isUnsent
    ? notApplied('not_connected', status.rawMessage)
    : new MeshError('connection_lost', 'unknown', status.rawMessage)
}

export function trailerError(code: string, trailer: Headers, message: string): MeshError {
  const isNotApplied = trailer.get('crdtmesh-outcome') === 'not_applied'
  const outcome = isNotApplied ? 'not_applied' : 'unknown'
  const refusal = trailer.get('crdtmesh-refusal') ?? ''
  return errorOf(code, outcome, message, refusal, trailer.get('crdtmesh-token') ?? '')
}

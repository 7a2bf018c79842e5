/** One-way calls, which may be delayed. */
import { create } from '@bufbuild/protobuf'
import { AnySchema } from '@bufbuild/protobuf/wkt'
import { expiresMs } from './durations.js'
import type { ActorName } from './handles.js'
import { encodePayload } from './payloads.js'
import { type InvocationRequest, InvocationRequestSchema } from './wire/spawn/actors/protocol_pb.js'

/** On the wire a number below 10^11 milliseconds is a delay, and a greater one a time. */
const DELAY_S_MAX = 366 * 24 * 3_600
export const TIME_MS_MIN = 10 ** 11

/** The metadata of a call that asks for an existing instance. */
export const EXISTING = { 'crdtmesh.existing': 'true' }

export interface SendTerms {
  /** Makes the call durable without delaying it; the same as `delay: 0`. */
  keep?: boolean
  /** In seconds from now. The call is then durable, and is made by the node that has the actor at that time. */
  delay?: number
  /** When to make the call, instead of a delay. */
  at?: Date
  /** Makes the call durable. No attempt starts more than this many seconds after the due time. Not for jobs. */
  expires?: number
  /** Makes the call durable, and names it for `cancelCall`. It replaces a waiting call with this id. */
  callId?: string
  /** The actor's template; the instance is spawned if necessary. */
  template?: string
  /** The node whose instance of a per-node actor is called. A per-node actor may omit its own node. */
  node?: string
  /** Fails the call instead of spawning the instance. A durable call then becomes a dead letter. */
  existing?: boolean
  /** Passed on to the handler. */
  metadata?: Record<string, string>
}

/** Builds the request for a one-way call. Throws if the argument can't be encoded or the time is invalid. */
export function invocation(
  actor: ActorName,
  action: string,
  argument: unknown,
  { keep, delay, at, expires, callId, node, existing, metadata = {} }: SendTerms,
): InvocationRequest {
  const isDurable = keep || callId !== undefined || expires !== undefined
  return create(InvocationRequestSchema, {
    system: { name: actor.system },
    actor: { id: actor },
    actionName: action,
    payload: anyOf(argument),
    metadata: {
      ...metadata,
      ...(existing && EXISTING),
      ...(node && { 'crdtmesh.node': node }),
      ...(callId !== undefined && { 'crdtmesh.call-id': callId }),
      ...(expires !== undefined && { 'crdtmesh.expires': String(expiresMs(expires)) }),
    },
    scheduledTo: BigInt(Math.max(scheduledMs(at, delay), isDurable ? 1 : 0)),
    async: true,
  })
}

/** Encodes an argument as the `payload` field of Spawn's messages. */
export function anyOf(value: unknown) {
  const [typeUrl, payload] = encodePayload(value)
  if (!typeUrl) return { case: undefined }
  return { case: 'value' as const, value: create(AnySchema, { typeUrl, value: payload }) }
}

function scheduledMs(at: Date | undefined, delay: number | undefined): number {
  if (at !== undefined && delay !== undefined) throw new TypeError('expected `at` or `delay`, got both')
  if (at !== undefined) {
    if (!(at.getTime() >= TIME_MS_MIN)) throw new RangeError(`at: expected a time after 1973, got ${at}`)
    return at.getTime()
  }
  if (delay === undefined) return 0
  if (!(delay >= 0 && delay <= DELAY_S_MAX)) {
    throw new RangeError(`delay: expected 0 to ${DELAY_S_MAX} s, got ${delay}; use \`at\` for later times`)
  }
  return Math.max(1, Math.ceil(delay * 1_000))
}

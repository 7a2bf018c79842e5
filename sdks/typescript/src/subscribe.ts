/** Subscriptions to topics. */
import { create } from '@bufbuild/protobuf'
import { FAILURE_CHARS_MAX } from './answers.js'
import { CALL_SIZE_MAX } from './calls.js'
import { MeshError, notApplied } from './errors.js'
import { follow, reopened } from './follow.js'
import { fullName } from './handles.js'
import { anyOf } from './invocations.js'
import { decodeConverted } from './payloads.js'
import { Reader } from './reader.js'
import type { Transport } from './transport.js'
import { Actors, SubscribeRequestSchema } from './wire/crdtmesh/v1/actors_pb.js'

/** A message on a topic. */
export interface Message<T> {
  readonly value: T
  /** The actor that published it, such as `shop/cart`. */
  readonly publisher: string
  /** How many messages before this one were missed because the reader was too slow. */
  readonly lagged: number
}

/** A message of a named subscription. It is redelivered unless it is accepted within ten minutes. */
export interface KeptMessage<T> extends Message<T> {
  /** Stays the same when the message is redelivered. */
  readonly operationId: string
  /** Acknowledges the message. The answer, of at most 15 MiB, goes to the publisher's reply action, if it named one. */
  accept(answer?: unknown): void
  /** Asks for redelivery, after 1, 2, 4 and so on seconds. After eight redeliveries the message is a dead letter. */
  reject(reason?: string): void
}

export interface ConsumeOptions {
  /** Ends the iteration after the current message. */
  signal?: AbortSignal
  inOrder?: boolean
  /** The most unacknowledged messages that this reader holds; by default and at most 64. */
  prefetch?: number
}

export async function* consume<T>(
  mesh: Transport,
  system: string,
  topic: string,
  name: string,
  { signal, inOrder = false, prefetch = 0 }: ConsumeOptions,
): AsyncGenerator<KeptMessage<T>, void> {
  if (!(Number.isInteger(prefetch) && prefetch >= 0 && prefetch < 2 ** 32)) {
    throw new RangeError(`prefetch: expected a number of messages, got ${prefetch}`)
  }
  const first = { system, topic, name, inOrder, prefetch, takesBatches: true, returnsMessages: true, wantsJson: true }
  const messages = reopened(mesh, signal, (node, ended) => new Reader(node, first).messages(ended))
  for await (const [{ id, value, publisher, operationId }, reader] of messages) {
    yield {
      value: read<T>(topic, value),
      publisher: publisher ? fullName(publisher) : '',
      lagged: 0,
      operationId,
      accept: (answer) => reader.answer({ id, answer: encodeAnswer(answer) }),
      reject: (rejected = 'rejected') => reader.answer({ id, rejected: String(rejected).slice(0, FAILURE_CHARS_MAX) }),
    }
  }
}

function encodeAnswer(answer: unknown) {
  const { value } = anyOf(answer)
  const size = value?.value.length ?? 0
  if (size > CALL_SIZE_MAX) throw notApplied('invalid_request', `an answer of ${size} bytes exceeds ${CALL_SIZE_MAX}`)
  return value
}

function read<T>(topic: string, value: { typeUrl: string; value: Uint8Array } | undefined): T {
  try {
    return decodeConverted(value?.typeUrl ?? '', value?.value ?? new Uint8Array()) as T
  } catch (reason) {
    throw new MeshError(
      'unreadable_answer',
      'unknown',
      `a message of ${topic} can't be read: ${(reason as Error).message}`,
    )
  }
}

export async function* subscribe<T>(
  mesh: Transport,
  system: string,
  topic: string,
  signal: AbortSignal | undefined,
): AsyncGenerator<Message<T>, void> {
  const request = create(SubscribeRequestSchema, { system, topic, wantsJson: true })
  for await (const { value, publisher, lagged } of follow(mesh, Actors.method.subscribe, request, signal)) {
    yield { value: read<T>(topic, value), publisher: publisher ? fullName(publisher) : '', lagged: Number(lagged) }
  }
}

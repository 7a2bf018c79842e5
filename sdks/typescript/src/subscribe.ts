/** Messages that actors broadcast. */
import { create, type MessageShape } from '@bufbuild/protobuf'
import type { Any } from '@bufbuild/protobuf/wkt'
import { MeshError } from './errors.js'
import { follow } from './follow.js'
import { fullName } from './handles.js'
import { anyOf } from './invocations.js'
import { decodePayload } from './payloads.js'
import { Outgoing } from './stream.js'
import type { Transport } from './transport.js'
import { Actors, ConsumeBatchSchema, SubscribeRequestSchema } from './wire/crdtmesh/v1/actors_pb.js'

/** What an actor has broadcast. */
export interface Message<T> {
  readonly value: T
  /** The actor, such as `shop/cart`. */
  readonly publisher: string
  /** So many messages before this one were missed, since the reader was too slow. */
  readonly lagged: number
}

/** A message of a named subscription. It comes again until it is accepted, within ten minutes each time. */
export interface KeptMessage<T> extends Message<T> {
  /** The same when the message comes again. */
  readonly operationId: string
  /** Tells the node that the message was taken. The answer is for its publisher, if that asked for answers. */
  accept(answer?: unknown): void
  /** Has it come again, after 1, 2, 4 and so on seconds; after eight times it is given up. */
  reject(reason?: string): void
}

export async function* consume<T>(
  mesh: Transport,
  system: string,
  topic: string,
  name: string,
  signal: AbortSignal | undefined,
): AsyncGenerator<KeptMessage<T>, void> {
  let taken = new Outgoing<MessageShape<typeof ConsumeBatchSchema>>()
  const requests = () => {
    taken = new Outgoing() // what an earlier stream was told of comes again
    taken.push(create(ConsumeBatchSchema, { system, topic, name }))
    return taken
  }
  for await (const { id, value, publisher, operationId } of follow(mesh, Actors.method.consume, requests, signal)) {
    const stream = taken
    const end = (told: { rejected?: string; answer?: Any | undefined }) =>
      void stream.push(create(ConsumeBatchSchema, { taken: [{ id, ...told }] }))
    yield {
      value: read<T>(topic, value),
      publisher: publisher ? fullName(publisher) : '',
      lagged: 0,
      operationId,
      accept: (answer) => end({ answer: anyOf(answer).value }),
      reject: (reason = 'rejected') => end({ rejected: reason }),
    }
  }
}

function read<T>(topic: string, value: { typeUrl: string; value: Uint8Array } | undefined): T {
  try {
    return decodePayload(value?.typeUrl ?? '', value?.value ?? new Uint8Array()) as T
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
  const request = create(SubscribeRequestSchema, { system, topic })
  for await (const { value, publisher, lagged } of follow(mesh, Actors.method.subscribe, request, signal)) {
    yield { value: read<T>(topic, value), publisher: publisher ? fullName(publisher) : '', lagged: Number(lagged) }
  }
}

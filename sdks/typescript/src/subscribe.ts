/** Subscriptions to topics. */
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
  /** Acknowledges the message. The answer goes to the publisher's reply action, if it named one. */
  accept(answer?: unknown): void
  /** Asks for redelivery, after 1, 2, 4 and so on seconds. After eight redeliveries the message is a dead letter. */
  reject(reason?: string): void
}

/** How long a reader that leaves waits for the node to take its last acknowledgements. */
const CLOSE_MS = 1000

export async function* consume<T>(
  mesh: Transport,
  system: string,
  topic: string,
  name: string,
  { signal, inOrder = false }: { signal?: AbortSignal; inOrder?: boolean },
): AsyncGenerator<KeptMessage<T>, void> {
  const open = () => ({ sent: new Outgoing<MessageShape<typeof ConsumeBatchSchema>>(), unanswered: new Set<bigint>() })
  let current = open()
  let isClosing = false
  const requests = () => {
    current = open() // the node redelivers the unanswered messages of an earlier stream
    current.sent.push(create(ConsumeBatchSchema, { system, topic, name, inOrder, takesBatches: true }))
    return current.sent
  }
  const closed = new AbortController()
  const stopped = signal ? AbortSignal.any([signal, closed.signal]) : closed.signal
  const batches = follow(mesh, Actors.method.consume, requests, stopped, () => isClosing)
  try {
    for (let batch = await batches.next(); !batch.done; batch = await batches.next()) {
      const { sent, unanswered } = current
      for (const { id, value, publisher, operationId } of [batch.value, ...batch.value.more]) {
        const end = (told: { rejected?: string; answer?: Any | undefined }) => {
          unanswered.delete(id)
          void sent.push(create(ConsumeBatchSchema, { taken: [{ id, ...told }] }))
        }
        unanswered.add(id)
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
  } finally {
    isClosing = true
    current.sent.push(create(ConsumeBatchSchema, { hasAnsweredAll: current.unanswered.size === 0 }))
    current.sent.end()
    const timer = setTimeout(() => closed.abort(), CLOSE_MS)
    try {
      while (!(await batches.next()).done);
    } catch {
      // The node redelivers all messages that it has no answer to.
    }
    clearTimeout(timer)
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

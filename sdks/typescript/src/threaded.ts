/**
 * Streaming calls whose connection belongs to a worker thread (`crdtmesh-thread.ts`).
 *
 * A node closes a connection that does not answer its pings. The thread answers them while a handler blocks the event
 * loop, so the handler's work is not repeated elsewhere. A process that is frozen as a whole is still detected.
 */

import { on, once } from 'node:events'
import { MessageChannel, type MessagePort, Worker } from 'node:worker_threads'
import {
  type DescMessage,
  type DescMethodBiDiStreaming,
  fromBinary,
  type MessageShape,
  toBinary,
} from '@bufbuild/protobuf'
import type { Channel } from './channel.js'
import type { Credentials } from './credentials.js'
import { MeshError } from './errors.js'
import { warn } from './logging.js'

/** Asks the thread for a call. `port` carries the serialized messages; `null` ends the requests. */
export interface Opening {
  address: string
  credentials: Credentials
  method: string
  headers: Record<string, string>
  port: MessagePort
}

export type Response = Uint8Array | Pick<MeshError, 'code' | 'outcome' | 'message'>

let thread: Promise<Worker | undefined> | undefined

/** Starts the thread. Resolves to `undefined` if that fails, for example because a bundler has left out its file. */
async function start(): Promise<Worker | undefined> {
  try {
    // In a bundle, this URL points into the program's own folder, where a name such as worker.js may be taken.
    // Some flags of the main program, such as --input-type, would keep the thread from starting.
    const worker = new Worker(new URL('./crdtmesh-thread.js', import.meta.url), { execArgv: [] })
    await once(worker, 'message')
    worker.on('error', () => {
      thread = undefined // its calls end, and the next call starts a new thread
    })
    worker.unref()
    return worker
  } catch (reason) {
    const effect = 'a handler that blocks for over five seconds may run twice'
    warn(`no worker thread, so ${effect}: ${(reason as Error).message}`)
    return undefined
  }
}

/** Makes a bidirectional call and yields its responses. */
export async function* threadedCall<I extends DescMessage, O extends DescMessage>(
  connection: Channel,
  method: DescMethodBiDiStreaming<I, O>,
  signal: AbortSignal,
  headers: Record<string, string>,
  requests: AsyncIterable<MessageShape<I>>,
): AsyncGenerator<MessageShape<O>, void> {
  thread ??= start()
  const worker = await thread
  if (!worker) {
    yield* (await connection.transport.stream(method, signal, undefined, headers, requests as never)).message
    return
  }
  const { port1: port, port2 } = new MessageChannel()
  const { address, credentials } = connection
  worker.postMessage({ address, credentials, method: method.name, headers, port: port2 } satisfies Opening, [port2])
  const close = () => port.close()
  const send = async () => {
    for await (const request of requests) port.postMessage(toBinary(method.input, request))
    port.postMessage(null)
  }
  send().catch(close)
  connection.onClose.add(close)
  try {
    for await (const [response] of on(port, 'message', { signal, close: ['close'] }) as AsyncIterable<[Response]>) {
      if (!(response instanceof Uint8Array)) throw new MeshError(response.code, response.outcome, response.message)
      yield fromBinary(method.output, response)
    }
  } finally {
    connection.onClose.delete(close)
    close()
  }
}

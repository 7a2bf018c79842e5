/** Streaming calls that are reopened when their connection breaks. */
import { setTimeout as sleep } from 'node:timers/promises'
import type { DescMessage, DescMethodServerStreaming, MessageShape } from '@bufbuild/protobuf'
import { Backoff } from './backoff.js'
import type { Connection } from './connection.js'
import { notApplied, statusError } from './errors.js'
import type { Transport } from './transport.js'
import { State } from './wire/crdtmesh/v1/state_pb.js'
import { Streams } from './wire/crdtmesh/v1/streams_pb.js'

/**
 * Yields the messages of a streaming call, and reopens the call after transient errors. To resume at another position,
 * modify `request`.
 */
export function follow<I extends DescMessage, O extends DescMessage>(
  mesh: Transport,
  method: DescMethodServerStreaming<I, O>,
  request: MessageShape<I>,
  signal: AbortSignal | undefined,
): AsyncGenerator<MessageShape<O>, void> {
  async function* one() {
    yield request
  }
  // A subscription alone is no reason to leave a node that may only be paused, because it would miss messages.
  const isWatch = Object.is(method, State.method.watch) || Object.is(method, Streams.method.follow)
  return reopened(mesh, signal, async function* ({ transport, headers, activity }, ended) {
    const call = new AbortController()
    ended.addEventListener('abort', () => call.abort())
    activity.streams.add(call)
    if (isWatch) activity.watches++
    try {
      ended.throwIfAborted()
      yield* (await transport.stream(method, call.signal, undefined, headers, one() as never)).message
    } catch (reason) {
      throw call.signal.aborted ? call.signal.reason : reason
    } finally {
      activity.streams.delete(call)
      if (isWatch) activity.watches--
    }
  })
}

/** Yields the items of the call that `open` makes at the connected node, and calls it again after transient errors. */
export async function* reopened<T>(
  mesh: Transport,
  signal: AbortSignal | undefined,
  open: (node: Connection, ended: AbortSignal) => AsyncIterable<T> | Promise<AsyncIterable<T>>,
): AsyncGenerator<T, void> {
  const backoff = new Backoff()
  while (true) {
    const aborter = new AbortController()
    const abort = () => aborter.abort()
    signal?.addEventListener('abort', abort)
    try {
      const node = await mesh.node(undefined, signal)
      signal?.throwIfAborted() // the listener misses an earlier abort
      for await (const message of await open(node, aborter.signal)) {
        backoff.reset()
        yield message
      }
    } catch (reason) {
      const error = statusError(reason)
      if (signal?.aborted) throw notApplied('cancelled', 'the reader stopped listening')
      if (mesh.refusal) throw mesh.refusal
      if (!['connection_lost', 'not_connected', 'draining'].includes(error.code)) throw error
    } finally {
      signal?.removeEventListener('abort', abort)
      aborter.abort()
    }
    await sleep(backoff.next())
  }
}

/** Streaming calls that are reopened when their connection breaks. */
import { setTimeout as sleep } from 'node:timers/promises'
import type { DescMessage, DescMethodBiDiStreaming, DescMethodServerStreaming, MessageShape } from '@bufbuild/protobuf'
import { Backoff } from './backoff.js'
import { notApplied, statusError } from './errors.js'
import type { Transport } from './transport.js'

/**
 * Yields the messages of a streaming call, and reopens the call after transient errors. To resume at another position,
 * modify `request`. If `request` is a function, it produces the requests of each call. No further call is made once
 * `isOver` returns true.
 */
export async function* follow<I extends DescMessage, O extends DescMessage>(
  mesh: Transport,
  method: DescMethodServerStreaming<I, O> | DescMethodBiDiStreaming<I, O>,
  request: MessageShape<I> | (() => AsyncIterable<MessageShape<I>>),
  signal: AbortSignal | undefined,
  isOver = () => false,
): AsyncGenerator<MessageShape<O>, void> {
  const backoff = new Backoff()
  while (true) {
    const aborter = new AbortController()
    const abort = () => aborter.abort()
    signal?.addEventListener('abort', abort)
    try {
      const node = await mesh.node(undefined, signal)
      signal?.throwIfAborted() // the listener misses an earlier abort
      const one =
        typeof request === 'function'
          ? request()
          : (async function* () {
              yield request
            })()
      const call = await node.transport.stream(method, aborter.signal, undefined, node.headers, one as never)
      for await (const message of call.message) {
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
    if (isOver()) return
    await sleep(backoff.next())
  }
}

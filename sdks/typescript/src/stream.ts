/** Bidirectional streams, by gRPC or by a shortcut to a local node (`proto/crdtmesh/v1/shortcuts.proto`). */
import { connect as connectSocket, type Socket } from 'node:net'
import {
  type DescMessage,
  type DescMethodBiDiStreaming,
  fromBinary,
  type MessageShape,
  toBinary,
} from '@bufbuild/protobuf'
import type { Channel } from './channel.js'
import { MeshError, statusError } from './errors.js'
import { Frames, frame } from './frames.js'
import { threadedCall } from './threaded.js'
import { Shortcuts } from './wire/crdtmesh/v1/shortcuts_pb.js'

const CONNECT_TIMEOUT_MS = 2_000

/** An open stream. `ended` resolves to the reason why it ended, and never rejects. */
export interface Stream<I extends DescMessage> {
  /**
   * Sends a message. If it returns a promise, wait for it before sending more. If the stream is broken, the message is
   * dropped and the promise resolves after `ended`, so that the sender can keep its other messages for the next stream.
   */
  send(message: MessageShape<I>): Promise<void> | undefined
  endSending(): void
  cancel(): void
  readonly ended: Promise<MeshError>
}

/** Opens a bidirectional stream. Throws a MeshError if the node is unreachable. For `isThreaded`, see `threaded.ts`. */
export async function openStream<I extends DescMessage, O extends DescMessage>(
  connection: Channel,
  method: DescMethodBiDiStreaming<I, O>,
  onMessage: (message: MessageShape<O>) => void,
  { isThreaded = false, ownHeaders = {} } = {},
): Promise<Stream<I>> {
  const shortcut = await openShortcut(connection)
  const aborter = new AbortController()
  const outgoing = new Outgoing<MessageShape<I>>()
  const headers = { ...connection.headers, ...ownHeaders, ...(shortcut && { 'crdtmesh-shortcut': shortcut.key }) }
  const read = async (): Promise<MeshError> => {
    try {
      const messages = isThreaded
        ? threadedCall(connection, method, aborter.signal, headers, outgoing)
        : (await connection.transport.stream(method, aborter.signal, undefined, headers, outgoing as never)).message
      for await (const message of messages) onMessage(message)
      return new MeshError('connection_lost', 'unknown', 'the node ended the stream')
    } catch (reason) {
      return statusError(reason)
    }
  }
  const called = read()
  const cancel = () => {
    aborter.abort()
    shortcut?.socket.destroy()
  }
  if (!shortcut) {
    void called.then(() => outgoing.discard())
    return { send: (message) => outgoing.push(message), endSending: () => outgoing.end(), cancel, ended: called }
  }
  const { socket, frames } = shortcut
  const closed = new Promise<void>((resolve) => socket.once('close', () => resolve()))
  frames.receive((data) => onMessage(fromBinary(method.output, data)), cancel)
  const ended = Promise.race([called, closed.then(() => called)]).finally(cancel)
  return {
    send(message) {
      if (socket.destroyed) return ended.then(() => {})
      if (socket.write(frame(toBinary(method.input, message)))) return undefined
      return new Promise((resolve) => {
        const go = () => {
          socket.off('drain', go).off('close', go)
          resolve(socket.destroyed ? ended.then(() => {}) : undefined)
        }
        socket.on('drain', go).on('close', go)
      })
    },
    endSending: () => void socket.end(),
    cancel,
    ended,
  }
}

/** Opens a Unix socket for one stream. Returns `undefined` if the node is remote or offers no shortcuts. */
async function openShortcut(connection: Channel): Promise<{ key: string; socket: Socket; frames: Frames } | undefined> {
  const offer = await connection.unary(Shortcuts.method.open, {}, CONNECT_TIMEOUT_MS).catch((error: MeshError) => {
    if (['not_connected', 'connection_lost', 'timeout'].includes(error.code)) throw error
    return undefined
  })
  if (!offer?.path) return undefined
  const frames = new Frames()
  const socket = connectSocket({ path: offer.path, onread: frames.onread })
  socket.write(frame(Buffer.from(offer.key)))
  const isThere = await new Promise<boolean>((resolve) => {
    const timer = setTimeout(() => resolve(false), CONNECT_TIMEOUT_MS)
    const answer = (found: boolean) => {
      clearTimeout(timer)
      resolve(found)
    }
    // the path belongs to another machine or another node
    socket.once('close', () => answer(false)).on('error', () => answer(false))
    frames.receive(
      () => answer(true),
      () => answer(false),
    )
  })
  if (isThere) return { key: offer.key, socket, frames }
  socket.destroy()
  return undefined
}

/** Messages for a gRPC stream, which takes them one by one. */
export class Outgoing<T> implements AsyncIterable<T> {
  #queue: [message: T, onTaken: () => void][] = []
  #isEnded = false
  #isDiscarded = false
  #onTaken = () => {} // of the message that the stream is writing
  #wake = () => {}

  /** Queues a message, and resolves when the stream has taken it or it is discarded. */
  push(message: T): Promise<void> {
    if (this.#isDiscarded) return Promise.resolve()
    return new Promise((resolve) => {
      this.#queue.push([message, resolve])
      this.#wake()
    })
  }

  end(): void {
    this.#isEnded = true
    this.#wake()
  }

  /** Drops all queued and later messages and releases their senders, because the stream has ended. */
  discard(): void {
    this.#isDiscarded = true
    this.#onTaken()
    for (const [, onTaken] of this.#queue.splice(0)) onTaken()
    this.end()
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<T> {
    while (true) {
      const next = this.#queue.shift()
      if (next !== undefined) {
        const [message, onTaken] = next
        this.#onTaken = onTaken
        yield message
        onTaken()
      } else if (this.#isEnded) {
        return
      } else {
        await new Promise<void>((resolve) => {
          this.#wake = resolve
        })
      }
    }
  }
}
